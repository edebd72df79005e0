//  Completion of command lines. The scripts for the shells run the program with `__complete` and
//  the words so far, as those of cobra do, so that they need no list of commands and flags.

/// The completions of the last word of a command line.
package struct ToolCompletion: Equatable {
    /// Which file names the shell offers besides the candidates. The raw values are those of cobra.
    package enum Files: Int {
        /// Files, if there are no candidates.
        case all = 0
        case none = 4
        case directories = 16
    }

    package struct Candidate: Equatable {
        package let word: String
        var help = ""
    }

    package private(set) var candidates: [Candidate] = []
    package private(set) var files = Files.all

    /// Computes the completions.
    ///
    /// - Parameter words: the arguments so far; the last one is incomplete or empty.
    package init(_ words: [String], root: ToolCommand, dialect: FlagDialect = .cobra) {
        let last = words.last ?? ""
        var path = ToolPath(root: root, dialect: dialect)
        guard let before = try? path.resolve(Array(words.dropLast())) else { return }
        if last.hasPrefix(dialect == .cobra ? "--" : "-"), let equals = last.firstIndex(of: "=") {
            complete(
                String(last[last.index(after: equals)...]),
                valueOf: path.flag(String(last[..<equals])))
        } else if let flag = before.last.flatMap({ path.flag($0) }), flag.kind != .boolean {
            complete(last, valueOf: flag)
        } else if last.hasPrefix("-") {
            for flag in path.flags where !flag.isHidden {
                add([Candidate(word: "--\(flag.name)", help: flag.help)], beginningWith: last)
                guard let letter = flag.shorthand else { continue }
                add([Candidate(word: "-\(letter)", help: flag.help)], beginningWith: last)
            }
            files = .none
        } else if !path.command.subcommands.isEmpty, dialect == .cobra || before.isEmpty {
            // Only in cobra may a subcommand follow flags.
            let commands = path.command.subcommands.filter { !$0.isHidden }
            add(commands.map { Candidate(word: $0.name, help: $0.short) }, beginningWith: last)
            files = .none
        } else if !path.command.choices.isEmpty {
            add(path.command.choices.map { Candidate(word: $0) }, beginningWith: last)
            files = .none
        }
    }

    private mutating func complete(_ start: String, valueOf flag: ToolFlag?) {
        guard let flag else { return }
        add(flag.choices.map { Candidate(word: $0) }, beginningWith: start)
        if flag.name.hasSuffix("-dir") { files = .directories }
    }

    private mutating func add(_ more: [Candidate], beginningWith start: String) {
        candidates += more.filter { $0.word.hasPrefix(start) }
    }

    /// The output for the shell's script: one line for each candidate and its help, and a last line
    /// with `files`.
    package var text: String {
        let lines = candidates.map { $0.help.isEmpty ? $0.word : "\($0.word)\t\($0.help)" }
        return (lines + [":\(files.rawValue)"]).map { "\($0)\n" }.joined()
    }
}

extension ToolCompletion {
    package static let shells = ["bash", "zsh", "fish", "powershell"]

    /// Returns the script that makes a shell complete the command lines of `program`.
    ///
    /// - Parameter shell: one of `shells`.
    package static func script(_ shell: String, for program: String) -> String {
        let text =
            switch shell {
            case "bash": bash
            case "zsh": zsh
            case "fish": fish
            default: powershell
            }
        return text.replacing("PROGRAM", with: program)
    }

    private static let bash = #"""
        # bash completion for PROGRAM
        _PROGRAM() {
            local IFS=$' \t\n' cur=${COMP_WORDS[COMP_CWORD]} words found files
            local line=${COMP_LINE:0:COMP_POINT}
            read -ra words <<< "$line"
            [[ $line == *[[:space:]] ]] && words+=("")
            [[ $cur == "=" ]] && cur=""
            mapfile -t found < <("${words[0]}" __complete "${words[@]:1}" 2>/dev/null)
            (( ${#found[@]} )) || return
            files=${found[-1]#:}
            unset "found[${#found[@]}-1]"
            COMPREPLY=("${found[@]%%$'\t'*}")
            if [[ $files == 16 ]]; then
                compopt -o filenames
                mapfile -t COMPREPLY < <(compgen -d -- "$cur")
            elif [[ $files == 0 && ${#COMPREPLY[@]} == 0 ]]; then
                compopt -o filenames
                mapfile -t COMPREPLY < <(compgen -f -- "$cur")
            fi
        }
        complete -F _PROGRAM PROGRAM

        """#

    private static let zsh = #"""
        #compdef PROGRAM
        # zsh completion for PROGRAM
        _PROGRAM() {
            local -a found candidates
            local line files
            found=("${(@f)$(${words[1]} __complete "${(@)words[2,CURRENT]}" 2>/dev/null)}")
            files=${found[-1]#:}
            for line in "${(@)found[1,-2]}"; do
                candidates+=("${${line//:/\\:}/$'\t'/:}")
            done
            if [[ $files == 16 ]]; then
                _directories
            elif (( ${#candidates} )); then
                [[ $words[CURRENT] == --*=* ]] && compset -P '*='
                _describe candidate candidates
            elif [[ $files == 0 ]]; then
                _files
            fi
        }
        if [[ $funcstack[1] == _PROGRAM ]]; then
            _PROGRAM "$@"
        elif (( $+functions[compdef] )); then
            compdef _PROGRAM PROGRAM
        fi

        """#

    private static let fish = #"""
        # fish completion for PROGRAM
        function __PROGRAM_complete
            set -l word (commandline -ct)
            set -q word[1]; or set word ''
            set -l words (commandline -opc) $word
            set -l found ($words[1] __complete $words[2..-1] 2>/dev/null)
            test (count $found) -gt 0; or return
            switch $found[-1]
                case ':16'
                    __fish_complete_directories $word
                case ':0'
                    if test (count $found) -eq 1
                        __fish_complete_path $word
                    end
            end
            set -l start (string match -r -- '^--[^=]*=' $word); or set start ''
            for line in $found
                string match -q -- ':*' $line; or echo $start$line
            end
        end
        complete -c PROGRAM -f -a '(__PROGRAM_complete)'

        """#

    private static let powershell = #"""
        # PowerShell completion for PROGRAM
        Register-ArgumentCompleter -Native -CommandName 'PROGRAM' -ScriptBlock {
            param($word, $ast, $position)
            $words = @($ast.CommandElements | Select-Object -Skip 1 | ForEach-Object { "$_" })
            if (-not $word) { $words += '' }
            $found = & PROGRAM __complete @words 2>$null | Where-Object { $_ -notmatch '^:' }
            foreach ($line in $found) {
                $name, $help = $line -split "`t", 2
                if (-not $help) { $help = $name }
                [System.Management.Automation.CompletionResult]::new(
                    $name, $name, 'ParameterValue', $help)
            }
        }

        """#
}
