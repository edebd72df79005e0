//  What git knows about the files of a directory in its work tree.

import EtcdProto
import EtcdToolSupport
import Glibc
import RuntimeCore
import RuntimePosix

/// A directory in one work tree. Its submodules are checkouts of their own.
struct Checkout {
    /// What editors and other tools append to the name of a file, in lower case.
    private static let copyEndings: [String] = [
        ".bak", ".old", ".save", ".swp", ".tmp", ".dpkg-dist", ".dpkg-old", ".rpmnew", ".rpmsave",
        ":zone.identifier", "~head",
    ]
    /// What `git mergetool` puts into the name of a file, before a number.
    private static let mergeTags: [Bytes] = ["_BACKUP_", "_BASE_", "_LOCAL_", "_REMOTE_"].map {
        Bytes($0)
    }
    /// The files by which git remembers an unfinished command.
    private static let unfinished: [(file: String, command: String)] = [
        ("rebase-merge", "rebase"), ("rebase-apply/applying", "am"), ("rebase-apply", "rebase"),
        ("MERGE_HEAD", "merge"), ("CHERRY_PICK_HEAD", "cherry-pick"), ("REVERT_HEAD", "revert"),
    ]

    let git: Git
    /// The paths of the tracked files and submodules, and of the new ones that are not ignored.
    private(set) var paths: Set<Bytes> = []
    /// The object name of each tracked file, unless git is told not to look at the file.
    private var objects: [Bytes: Bytes] = [:]
    /// Why the files are not all those of a commit; `nil` if there is no sign of that.
    private(set) var gap: ToolError?

    /// Returns `nil` if git is missing, or if the directory is no part of a work tree.
    init?(_ git: Git) throws(ToolError) {
        self.git = git
        // A `.git` file that leads nowhere has another message.
        guard let probe = git.probe, !probe.errors.contains(Bytes(" a git repository (or any")),
            probe.exitCode != ShellCommand.notFound
        else { return nil }
        guard probe.hasSucceeded else { throw git.failure(probe) }
        let lines = probe.bytes.split(at: UInt8(ascii: "\n"))
        guard lines.count > 3, lines[0].equals("true") else { return nil }
        let entries = try git.fields("ls-files -z -v --stage")
        // An ignored directory has generated files, or is in a repository only by chance.
        if entries.isEmpty, let name = KeyPath.names(in: git.folder).dropLast().last,
            git.run("check-ignore -q", [Bytes("../") + name]).hasSucceeded
        {
            return nil
        }
        let obstacles = entries.compactMap { add($0) }
        // A repository within this one has a final slash.
        let new = try git.fields("ls-files -z --others --exclude-standard").map {
            $0.prefix($0.count - ($0.hasSuffix([KeyPath.slash]) ? 1 : 0))
        }
        paths.formUnion(new)
        paths.subtract(new.filter(isLeftover))
        let home = lines[2].hasPrefix([KeyPath.slash]) ? lines[2] : place(of: lines[2])
        let title = "\(git.directory.shellText) is not a whole checkout"
        if let reason = state(of: home + [KeyPath.slash], hasTrackedFiles: !entries.isEmpty) {
            gap = ToolError("\(title): \(reason)\nNothing was changed.")
        } else if !obstacles.isEmpty {
            gap = ToolError(title, obstacles)
        }
    }

    private func place(of path: Bytes) -> Bytes { git.directory + [KeyPath.slash] + path }

    /// Returns whether a merge, a patch or an editor has left this untracked file behind.
    private func isLeftover(_ path: Bytes) -> Bool {
        let end = path.dropFirst(max(0, path.count - 16)).text.lowercased()
        return [".orig", ".rej", "nohup.out"].contains(where: end.hasSuffix)
            || Self.copyEndings.contains {
                end.hasSuffix($0) && paths.contains(path.prefix(max(0, path.count - $0.utf8.count)))
            }
            || Self.mergeTags.contains { tag in
                guard let start = path.firstIndex(of: tag) else { return false }
                let rest = path.dropFirst(start + tag.count).array.drop { 48...57 ~= $0 }
                return paths.contains(path.prefix(start) + Bytes(Array(rest)))
            }
    }

    /// Adds an entry of the index, and returns what is wrong with its file.
    private mutating func add(_ entry: Bytes) -> Obstacle? {
        guard let tab = entry.firstIndex(of: 9) else { return nil }
        let path = entry.dropFirst(tab + 1)
        // The tag, the mode, the object and the stage, as in `H 100644 e69de29... 0`.
        let (tag, mode, object) = (entry.prefix(1), entry[2..<8], entry[9..<tab - 2])
        guard paths.insert(path).inserted else { return nil }
        var reason: String?
        if entry[tab - 1] != UInt8(ascii: "0") {
            reason = "it has a conflict; resolve that, and add the file with git"
        } else if !tag.equals("H") {
            if Git.exists(place(of: path)) { return nil }
            reason =
                tag.equals("h")
                ? "git hides that it is missing. Run: "
                    + git.command("checkout -- \(path.shellText)")
                : "a sparse checkout has left it out. Run: "
                    + git.command("sparse-checkout disable")
        } else if mode.equals("160000") {
            reason = flaw(ofSubmodule: path, commit: object)
        } else if mode.equals("120000"), Git.exists(place(of: path)) {
            reason = "it is a symbolic link in git"
        } else {
            objects[path] = object
        }
        guard let reason, !KeyPath.names(in: path).contains(where: KeyPath.isOfTool) else {
            return nil
        }
        return Obstacle(name: path, reason: reason)
    }

    private func flaw(ofSubmodule path: Bytes, commit: Bytes) -> String? {
        let update = git.command("submodule update --init --recursive --checkout")
        guard Git.exists(place(of: path) + Bytes("/.git")) else {
            return "the submodule is not checked out. Run: \(update)"
        }
        // If git fails there, the submodule's own checkout tells why.
        let head = Git(place(of: path)).run("rev-parse HEAD")
        if !head.hasSucceeded || head.bytes.hasPrefix(commit) { return nil }
        return "the submodule has another commit than git records. Run: \(update), or keep that "
            + "commit: \(git.command("add -- \(path.shellText)"))"
    }

    /// Returns which command of git has not finished, according to the directory of git's files.
    private func state(of home: Bytes, hasTrackedFiles: Bool) -> String? {
        if !Git.exists(home + Bytes("index")), git.run("rev-parse -q --verify HEAD").hasSucceeded {
            return "the checkout of its clone has never finished. Save your edits, which this "
                + "overwrites, and run: "
                + git.command("checkout --force HEAD")
        }
        guard hasTrackedFiles else { return nil }
        if let command = Self.unfinished.first(where: { Git.exists(home + Bytes($0.file)) })?
            .command, !isSettled(home)
        {
            return "`git \(command)` has not finished. Finish it, or discard it with: "
                + git.command("\(command) --abort")
        }
        // A commit holds the lock while its hooks run.
        let lock = home + Bytes("index.lock")
        guard Git.exists(lock), getenv("GIT_INDEX_FILE") == nil else {
            return nil
        }
        return "git is changing it, or was killed and has left \(lock.shellText). Let git end, or "
            + "delete that file and repeat the command of git."
    }

    /// Returns whether the rest of a command will not change these files, as in its last hook.
    private func isSettled(_ home: Bytes) -> Bool {
        let steps = try? PosixFileSystem().info(home.text + "rebase-merge/git-rebase-todo")
        return steps?.size ?? 0 == 0 && !Git.exists(home + Bytes("rebase-apply"))
            && git.run("diff --cached --quiet -- .").hasSucceeded
    }

    // MARK: Questions about some paths

    /// Returns the paths that git would ignore if they had files.
    func ignored(among paths: [Bytes]) throws(ToolError) -> [Bytes] {
        // With the index, git would search it for each path.
        try git.fields("check-ignore -z --stdin --no-index", paths: paths).map { $0.dropFirst(2) }
            .filter { !self.paths.contains($0) }
    }

    /// Returns the files whose content git has.
    func unmodified(among paths: [Bytes]) throws(ToolError) -> [Bytes] {
        if paths.isEmpty { return [] }
        let modified = Set(try git.fields("ls-files -z --modified"))
        return paths.filter { objects[$0] != nil && !modified.contains($0) }
    }

    /// Returns why the files of some changes may not have their real content.
    ///
    /// - Throws: if that is certain, because a filter has not run.
    func doubts(about changes: [(path: Bytes, change: UndoChange)]) throws(ToolError) -> [Obstacle]
    {
        let tracked = changes.map(\.path).filter { objects[$0] != nil }
        let attributes: [Bytes] =
            tracked.isEmpty ? [] : try git.fields("check-attr -z --stdin filter", paths: tracked)
        var filters: [Bytes: Bytes] = [:]
        for (path, place) in zip(tracked, stride(from: 2, to: attributes.count, by: 3))
        where !["unspecified", "unset", "set"].contains(where: attributes[place].equals) {
            filters[path] = attributes[place]
        }
        let unmodified = Set(try unmodified(among: tracked))
        var (missing, doubts): ([Obstacle], [Obstacle]) = ([], [])
        for (path, change) in changes where missing.count < Obstacle.countMax {
            let value = change.value ?? .empty
            let old = change.present?.value
            if let reason = lack(of: filters[path], in: value, at: path) {
                missing.append(Obstacle(name: path, reason: reason))
            } else if Self.hasConflict(value), !Self.hasConflict(old ?? .empty) {
                doubts.append(Obstacle(name: path, reason: "it has the markers of a conflict"))
            } else if filters[path] == nil, doubts.count <= Obstacle.countMax,
                isConverted(value, replacing: old, at: path, unmodified.contains(path))
            {
                let reason =
                    "git converts the line endings or other bytes of its file. Commit a "
                    + ".gitattributes with `* -text -ident -working-tree-encoding`, and clone again"
                doubts.append(Obstacle(name: path, reason: reason))
            }
        }
        if missing.isEmpty { return doubts }
        throw ToolError("\(git.directory.shellText) lacks the content of some files", missing)
    }

    /// Returns whether git stores exactly these bytes for a file.
    private func stores(_ value: Bytes, at path: Bytes) -> Bool {
        objects[path]?.equals(git.objectName(of: value)) == true
    }

    /// Returns what to do if a file still has the form in which its filter stores it.
    private func lack(of filter: Bytes?, in value: Bytes, at path: Bytes) -> String? {
        if value.count < 1_024, value.hasPrefix(Bytes("version https://git-lfs.")) {
            return "it is a pointer of Git LFS. Install git-lfs, and run: "
                + "\(git.command("lfs install --local")) && \(git.command("lfs pull --exclude="))"
        }
        guard let filter, !filter.equals("lfs"), stores(value, at: path) else { return nil }
        let isSetUp = [".clean", ".smudge", ".process"].contains {
            git.run("config", [Bytes("filter.") + filter + Bytes($0)]).hasSucceeded
        }
        if isSetUp, case let real = git.run("cat-file --filters", [Bytes(":./") + path]),
            real.hasSucceeded, real.bytes == value
        {
            return nil
        }
        return "the filter \(filter.shellText) of .gitattributes has not run. Set it up (with "
            + "`smudge = cat` if it has nothing to do), delete the file, and run: "
            + "\(git.command("checkout -- \(path.shellText)"))"
    }

    /// Returns whether git is the cause of a difference between a file and its key.
    private func isConverted(
        _ value: Bytes, replacing old: Bytes?, at path: Bytes, _ isUnmodified: Bool
    ) -> Bool {
        if isUnmodified, let old, stores(old, at: path) { return true }
        let withCRLF = [value, old ?? .empty].filter { $0.contains(Bytes("\r\n")) }
        guard objects[path] != nil, withCRLF.count == 1, !stores(withCRLF[0], at: path) else {
            return false
        }
        // The setting that has converted the file may have been changed since.
        if stores(Bytes(value.array.filter { $0 != 13 }), at: path), value == withCRLF[0] {
            return true
        }
        let name = git.run("hash-object --stdin --path", [path], input: withCRLF[0]).output
        return !name.hasPrefix(git.objectName(of: withCRLF[0]))
    }

    private static func hasConflict(_ value: Bytes) -> Bool {
        (value.hasPrefix(Bytes("<<<<<<<")) || value.contains(Bytes("\n<<<<<<<")))
            && value.contains(Bytes("\n======="))
    }
}
