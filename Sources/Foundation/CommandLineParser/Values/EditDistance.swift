//  Suggests known names for misspelt ones.

/// Returns the edit distance of two texts, counting insertions, deletions, replacements and swaps
/// of adjacent characters.
package func editDistance(_ left: String, _ right: String) -> Int {
    let source = Array(left)
    let target = Array(right)
    var before = [Int](repeating: 0, count: target.count + 1)
    var row = Array(0...target.count)
    for (position, character) in source.enumerated() {
        var next = [position + 1]
        for column in target.indices {
            let replaced = row[column] + (character == target[column] ? 0 : 1)
            var best = min(replaced, next[column] + 1, row[column + 1] + 1)
            if position > 0, column > 0, character == target[column - 1],
                source[position - 1] == target[column]
            {
                best = min(best, before[column - 1] + 1)
            }
            next.append(best)
        }
        before = row
        row = next
    }
    return row[target.count]
}

/// Returns the candidates closest to `name`, if they are close enough for a typing error.
package func similar(to name: String, among candidates: [String]) -> [String] {
    let length = name.count
    let limit = length < 3 ? 0 : max(1, min(3, length / 4))
    let near = candidates.filter { abs($0.count - length) <= limit }
        .map { (distance: editDistance(name, $0), name: $0) }
    let best = min(limit, near.map(\.distance).min() ?? limit)
    return near.filter { $0.distance == best }.map(\.name)
}

/// Returns the candidate closest to `name`, if it is close enough for a typing error and no other
/// one is equally close.
package func closest(to name: String, among candidates: [String]) -> String? {
    let found = similar(to: name, among: candidates)
    return found.count == 1 ? found[0] : nil
}
