//  The Gregorian calendar, and times in the format of RFC 3339.

/// A date and a time of day in a time zone, by the Gregorian rules for all years.
package struct CivilDate: Equatable, Sendable {
    package private(set) var year: Int
    package private(set) var month: Int
    package private(set) var day: Int
    package private(set) var hour: Int
    package private(set) var minute: Int
    package private(set) var second: Int
    package private(set) var nanosecond: Int
    /// The offset of the time zone, in seconds east of UTC.
    package private(set) var offset: Int

    // Both directions count days in years that begin on 1 March, so that the leap day comes last;
    // 400 of them have 146 097 days. 719 468 days lie between 0000-03-01 and 1970-01-01.

    /// Converts a Unix time to a date.
    ///
    /// - Parameters:
    ///   - unixSeconds: seconds since 1970-01-01T00:00:00Z.
    ///   - offset: the result's time zone, in seconds east of UTC.
    package init(unixSeconds: Int, nanosecond: Int = 0, offset: Int = 0) {
        let (days, second) = (unixSeconds + offset).dividedRoundingDown(by: 86_400)
        let (era, dayOfEra) = (days + 719_468).dividedRoundingDown(by: 146_097)
        let yearOfEra =
            (dayOfEra - dayOfEra / 1_460 + dayOfEra / 36_524 - dayOfEra / 146_096) / 365
        let dayOfYear = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
        let monthFromMarch = (5 * dayOfYear + 2) / 153
        month = monthFromMarch < 10 ? monthFromMarch + 3 : monthFromMarch - 9
        year = era * 400 + yearOfEra + (month <= 2 ? 1 : 0)
        day = dayOfYear - (153 * monthFromMarch + 2) / 5 + 1
        hour = second / 3_600
        minute = second / 60 % 60
        self.second = second % 60
        self.nanosecond = nanosecond
        self.offset = offset
    }

    package init(_ time: WallTime, offset: Int = 0) {
        let (seconds, nanosecond) = Int(time.unixNanoseconds).dividedRoundingDown(by: 1_000_000_000)
        self.init(unixSeconds: seconds, nanosecond: nanosecond, offset: offset)
    }

    /// Creates a date from its parts. Returns `nil` if there is no such date or time.
    package init?(
        _ year: Int, _ month: Int, _ day: Int, _ hour: Int, _ minute: Int, _ second: Int,
        nanosecond: Int = 0, offset: Int = 0
    ) {
        self.year = year
        self.month = month
        self.day = day
        self.hour = hour
        self.minute = minute
        self.second = second
        self.nanosecond = nanosecond
        self.offset = offset
        let normalized = CivilDate(
            unixSeconds: unixSeconds, nanosecond: nanosecond, offset: offset)
        if normalized != self { return nil }
    }

    package var unixSeconds: Int {
        let (era, yearOfEra) = (month <= 2 ? year - 1 : year).dividedRoundingDown(by: 400)
        let dayOfYear = (153 * ((month + 9) % 12) + 2) / 5 + day - 1
        let dayOfEra = yearOfEra * 365 + yearOfEra / 4 - yearOfEra / 100 + dayOfYear
        let days = era * 146_097 + dayOfEra - 719_468
        return ((days * 24 + hour) * 60 + minute) * 60 + second - offset
    }

    /// This date as a `WallTime`, clamped to the range that 64 bits of nanoseconds can hold.
    package var wallTime: WallTime {
        WallTime(unixNanoseconds: Int64(nanosecond)).advanced(bySeconds: Int64(unixSeconds))
    }

    /// The day of the week, from 0 for Sunday to 6 for Saturday.
    package var weekday: Int {
        ((unixSeconds + offset).dividedRoundingDown(by: 86_400).quotient + 4)
            .dividedRoundingDown(by: 7).remainder
    }
}

extension CivilDate {
    // MARK: RFC 3339

    /// Returns the time in the format of RFC 3339, as `write` appends it.
    package func text(decimals: Int? = nil) -> String {
        var bytes: [UInt8] = []
        write(into: &bytes, decimals: decimals)
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Writes a time such as `2006-01-02T15:04:05.25Z`.
    ///
    /// - Parameter decimals: the length of the fraction; without it, the fraction has no trailing
    ///   zeros, as in Go.
    package func write(into bytes: inout [UInt8], decimals: Int? = nil) {
        func append(_ value: Int, width: Int = 2, _ mark: Unicode.Scalar) {
            bytes.appendDecimal(UInt64(value.magnitude), width: width)
            bytes.append(UInt8(ascii: mark))
        }
        append(year, width: 4, "-")
        let start = bytes.count
        bytes.append(contentsOf: "00-00T00:00:00.".utf8)
        bytes.withUnsafeMutableBufferPointer { text in
            func set(_ field: Int, to value: Int) {
                text[start + 3 * field] += UInt8(value / 10)
                text[start + 3 * field + 1] += UInt8(value % 10)
            }
            set(0, to: month)
            set(1, to: day)
            set(2, to: hour)
            set(3, to: minute)
            set(4, to: second)
        }
        bytes.appendDecimal(UInt64(nanosecond), width: 9)
        if let decimals {
            bytes.removeLast(9 - decimals)
        } else {
            while bytes.last == UInt8(ascii: "0") { bytes.removeLast() }
            if nanosecond == 0 { bytes.removeLast() }
        }
        let minutes = abs(offset) / 60
        if minutes == 0 { return bytes.append(UInt8(ascii: "Z")) }
        bytes.append(UInt8(ascii: offset < 0 ? "-" : "+"))
        append(minutes / 60, ":")
        bytes.appendDecimal(UInt64(minutes % 60), width: 2)
    }

    /// Parses a time in the format of RFC 3339; `nil` if it is not valid. Ignores digits of the
    /// fraction after the ninth.
    package init?(rfc3339 text: some Sequence<UInt8>) {
        var rest = Array(text)[...]
        func take(_ mark: Unicode.Scalar) -> Bool {
            guard rest.first == UInt8(ascii: mark) else { return false }
            rest.removeFirst()
            return true
        }
        func number(_ width: Int) -> Int? {
            let digits = rest.prefix(width).prefix { (0x30...0x39).contains($0) }
            guard digits.count == width else { return nil }
            rest.removeFirst(width)
            return digits.reduce(0) { $0 * 10 + Int($1 - 0x30) }
        }
        guard let year = number(4), take("-"), let month = number(2), take("-"),
            let day = number(2), take("T"), let hour = number(2), take(":"),
            let minute = number(2), take(":"), let second = number(2)
        else { return nil }
        var nanosecond = 0
        if take(".") {
            guard let first = number(1) else { return nil }
            nanosecond = first * 100_000_000
            var scale = 10_000_000
            while let digit = number(1) {
                nanosecond += digit * scale
                scale /= 10
            }
        }
        var offset = 0
        if !take("Z") {
            let isWest = take("-")
            guard isWest || take("+"), let hours = number(2), take(":"), let minutes = number(2),
                hours < 24, minutes < 60
            else { return nil }
            offset = (isWest ? -1 : 1) * (hours * 60 + minutes) * 60
        }
        guard rest.isEmpty else { return nil }
        self.init(
            year, month, day, hour, minute, second, nanosecond: nanosecond, offset: offset)
    }
}

extension Int {
    fileprivate func dividedRoundingDown(by divisor: Int) -> (quotient: Int, remainder: Int) {
        let (quotient, remainder) = quotientAndRemainder(dividingBy: divisor)
        return remainder < 0 ? (quotient - 1, remainder + divisor) : (quotient, remainder)
    }
}
