//  The Date header: RFC 1123 in GMT.

import RuntimeCore

package enum HTTPDate {
    /// The length of every date in this format, such as `Mon, 02 Jan 2006 15:04:05 GMT`.
    static let length = 29

    /// Formats seconds since 1970 as `Mon, 02 Jan 2006 15:04:05 GMT`.
    package static func text(unixSeconds: Int64) -> String {
        let date = CivilDate(unixSeconds: Int(unixSeconds))
        return "\(weekdays[date.weekday]), \(padded(date.day)) \(months[date.month - 1]) "
            + "\(date.year) \(padded(date.hour)):\(padded(date.minute)):\(padded(date.second)) GMT"
    }

    /// Parses a Date header with this format, to seconds since 1970.
    package static func seconds(_ text: String) -> Int? {
        let parts = text.split { $0 == " " || $0 == ":" }
        let numbers = [1, 3, 4, 5, 6].compactMap { $0 < parts.count ? Int(parts[$0]) : nil }
        guard parts.count == 8, numbers.count == 5,
            let month = months.firstIndex(of: String(parts[2]))
        else { return nil }
        return CivilDate(
            numbers[1], month + 1, numbers[0], numbers[2], numbers[3], numbers[4])?.unixSeconds
    }

    private static let weekdays = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"]
    private static let months = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ]

    private static func padded(_ number: Int) -> String {
        number < 10 ? "0\(number)" : "\(number)"
    }
}
