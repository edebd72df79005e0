// Embeds the files of the console's page. To add one, add an array and its entry in the table.

#include "console.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char api_js[] = {
#embed "../../APIs/EtcdConsole/Page/api.js"
};
static const unsigned char authors_js[] = {
#embed "../../APIs/EtcdConsole/Page/authors.js"
};
static const unsigned char changes_js[] = {
#embed "../../APIs/EtcdConsole/Page/changes.js"
};
static const unsigned char clients_js[] = {
#embed "../../APIs/EtcdConsole/Page/clients.js"
};
static const unsigned char command_js[] = {
#embed "../../APIs/EtcdConsole/Page/command.js"
};
static const unsigned char console_css[] = {
#embed "../../APIs/EtcdConsole/Page/console.css"
};
static const unsigned char console_js[] = {
#embed "../../APIs/EtcdConsole/Page/console.js"
};
static const unsigned char detail_js[] = {
#embed "../../APIs/EtcdConsole/Page/detail.js"
};
static const unsigned char difference_js[] = {
#embed "../../APIs/EtcdConsole/Page/difference.js"
};
static const unsigned char dom_js[] = {
#embed "../../APIs/EtcdConsole/Page/dom.js"
};
static const unsigned char editor_js[] = {
#embed "../../APIs/EtcdConsole/Page/editor.js"
};
static const unsigned char export_js[] = {
#embed "../../APIs/EtcdConsole/Page/export.js"
};
static const unsigned char feed_js[] = {
#embed "../../APIs/EtcdConsole/Page/feed.js"
};
static const unsigned char findings_js[] = {
#embed "../../APIs/EtcdConsole/Page/findings.js"
};
static const unsigned char folder_js[] = {
#embed "../../APIs/EtcdConsole/Page/folder.js"
};
static const unsigned char history_js[] = {
#embed "../../APIs/EtcdConsole/Page/history.js"
};
static const unsigned char icon_svg[] = {
#embed "../../APIs/EtcdConsole/Page/icon.svg"
};
static const unsigned char index_html[] = {
#embed "../../APIs/EtcdConsole/Page/index.html"
};
static const unsigned char keys_js[] = {
#embed "../../APIs/EtcdConsole/Page/keys.js"
};
static const unsigned char kubernetes_js[] = {
#embed "../../APIs/EtcdConsole/Page/kubernetes.js"
};
static const unsigned char leases_js[] = {
#embed "../../APIs/EtcdConsole/Page/leases.js"
};
static const unsigned char list_js[] = {
#embed "../../APIs/EtcdConsole/Page/list.js"
};
static const unsigned char overview_js[] = {
#embed "../../APIs/EtcdConsole/Page/overview.js"
};
static const unsigned char place_js[] = {
#embed "../../APIs/EtcdConsole/Page/place.js"
};
static const unsigned char plots_js[] = {
#embed "../../APIs/EtcdConsole/Page/plots.js"
};
static const unsigned char rankings_js[] = {
#embed "../../APIs/EtcdConsole/Page/rankings.js"
};
static const unsigned char search_js[] = {
#embed "../../APIs/EtcdConsole/Page/search.js"
};
static const unsigned char stores_js[] = {
#embed "../../APIs/EtcdConsole/Page/stores.js"
};
static const unsigned char summaries_js[] = {
#embed "../../APIs/EtcdConsole/Page/summaries.js"
};
static const unsigned char texts_js[] = {
#embed "../../APIs/EtcdConsole/Page/texts.js"
};
static const unsigned char usage_js[] = {
#embed "../../APIs/EtcdConsole/Page/usage.js"
};
static const unsigned char value_js[] = {
#embed "../../APIs/EtcdConsole/Page/value.js"
};

static const struct console_file files[] = {
    {"api.js", api_js, sizeof api_js},
    {"authors.js", authors_js, sizeof authors_js},
    {"changes.js", changes_js, sizeof changes_js},
    {"clients.js", clients_js, sizeof clients_js},
    {"command.js", command_js, sizeof command_js},
    {"console.css", console_css, sizeof console_css},
    {"console.js", console_js, sizeof console_js},
    {"detail.js", detail_js, sizeof detail_js},
    {"difference.js", difference_js, sizeof difference_js},
    {"dom.js", dom_js, sizeof dom_js},
    {"editor.js", editor_js, sizeof editor_js},
    {"export.js", export_js, sizeof export_js},
    {"feed.js", feed_js, sizeof feed_js},
    {"findings.js", findings_js, sizeof findings_js},
    {"folder.js", folder_js, sizeof folder_js},
    {"history.js", history_js, sizeof history_js},
    {"icon.svg", icon_svg, sizeof icon_svg},
    {"index.html", index_html, sizeof index_html},
    {"keys.js", keys_js, sizeof keys_js},
    {"kubernetes.js", kubernetes_js, sizeof kubernetes_js},
    {"leases.js", leases_js, sizeof leases_js},
    {"list.js", list_js, sizeof list_js},
    {"overview.js", overview_js, sizeof overview_js},
    {"place.js", place_js, sizeof place_js},
    {"plots.js", plots_js, sizeof plots_js},
    {"rankings.js", rankings_js, sizeof rankings_js},
    {"search.js", search_js, sizeof search_js},
    {"stores.js", stores_js, sizeof stores_js},
    {"summaries.js", summaries_js, sizeof summaries_js},
    {"texts.js", texts_js, sizeof texts_js},
    {"usage.js", usage_js, sizeof usage_js},
    {"value.js", value_js, sizeof value_js},
};

const struct console_file *console_files(size_t *count) {
    *count = sizeof files / sizeof files[0];
    return files;
}
