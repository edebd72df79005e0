// A rule for `deno lint` that limits the length of functions, including their comments and nested functions.

const linesMax = 60;

function create(context) {
    return {
        'FunctionDeclaration, FunctionExpression, ArrowFunctionExpression'(node) {
            const lines = context.sourceCode.getText(node).split('\n').length;
            if (lines <= linesMax) return;
            context.report({
                node,
                message: `This function has ${lines} lines, and ${linesMax} are allowed; split it.`,
            });
        },
    };
}

export default { name: 'console', rules: { 'function-length': { create } } };
