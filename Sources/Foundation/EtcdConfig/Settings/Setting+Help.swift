//  The settings in help texts.

import CommandLineParser

extension Setting {
    /// The part of help texts that lists all settings of a member.
    package static let helpText: String = {
        var text = """

            Each setting below is a flag, an environment variable and a key in a YAML file, such as
            --max-wals 7, ETCD_MAX_WALS=7 and "max-wals: 7". Its default follows in quotes.
            A flag takes one dash or two. A boolean takes a value only after '=': --pre-vote=false.

            """
        for section in SettingSection.allCases {
            text += "\n\(section.rawValue):\n"
            for setting in all where setting.section == section {
                text += setting.helpItem
            }
            if section == .unsafe {
                text += "\nUnsafe features can break the cluster's guarantees, and lose data.\n"
            }
        }
        return text
    }()

    private var helpItem: String {
        var text = HelpText.summary("--\(name) '\(standard)'", help)
        switch support {
        case .supported: break
        case .unsupported(let reason): text += "    [not yet] \(reason).\n"
        case .accepted(let reason): text += "    [no effect] \(reason).\n"
        }
        return text
    }
}
