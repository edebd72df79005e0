//  Makes foreign text safe for a terminal.

extension String {
    /// The text with a space for each character that could control a terminal, begin a line, or
    /// reverse the text. Names, errors and reasons come from other processes.
    package var printable: String {
        let hidden: [Unicode.GeneralCategory] = [
            .control, .format, .lineSeparator, .paragraphSeparator,
        ]
        let scalars = unicodeScalars.map {
            hidden.contains($0.properties.generalCategory) ? " " : $0
        }
        return String(UnicodeScalarView(scalars))
    }
}
