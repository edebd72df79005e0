//  Tables for `--write-out=table`.

package enum ResultTable {
    /// Formats a table with centred upper-case headings and right-aligned cells.
    package static func text(_ headings: [String], _ rows: [[String]]) -> String {
        let headings = headings.map { $0.uppercased().replacing("_", with: " ") }
        let widths = headings.indices.map { column in
            max(headings[column].count, rows.map { $0[column].count }.max() ?? 0)
        }
        func line(_ left: String, _ middle: String, _ right: String) -> String {
            let parts = widths.map { String(repeating: "─", count: $0 + 2) }
            return left + parts.joined(separator: middle) + right + "\n"
        }
        func row(_ cells: [String], _ left: (Int) -> Int) -> String {
            let padded = zip(cells, widths).map { cell, width in
                let gap = width - cell.count
                return " " + String(repeating: " ", count: left(gap)) + cell
                    + String(repeating: " ", count: gap - left(gap)) + " │"
            }
            return "│" + padded.joined() + "\n"
        }
        return line("┌", "┬", "┐") + row(headings) { $0 / 2 } + line("├", "┼", "┤")
            + rows.map { row($0) { $0 } }.joined() + line("└", "┴", "┘")
    }
}
