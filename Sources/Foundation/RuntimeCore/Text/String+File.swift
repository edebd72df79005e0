//  Turns the bytes of a file that a person has saved into text.

extension String {
    /// Decodes UTF-8, and drops byte order marks, which `cat` also leaves in the middle of a file.
    ///
    /// Other bytes become U+FFFD, so that a comment in another encoding does no harm. The caller
    /// must reject a value that has this character.
    package init(file bytes: [UInt8]) {
        self = String(decoding: bytes, as: UTF8.self)
        unicodeScalars.removeAll { $0 == "\u{FEFF}" }
    }
}
