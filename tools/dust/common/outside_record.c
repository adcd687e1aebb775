#include "tools/dust/common/outside_record.h"

#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/util/smallfile.h"
#include "tools/dust/common/member_path.h"
#include "vfs/util/typed.h"

#define TEXT_SIZE (PATH_MAX + 2 * PAUSE_TEXT_SIZE + 512)
#define NO_OTHERS "-"
#define FIELDS 13

enum place { IN_XDG_STATE, IN_SYSTEM_STATE, IN_HOME, IN_UNIT_STATE, IN_OWNERS_STATE, PLACES };

/* ---- its folder ---- */

static int directory_length(const char *first)
{
    return (int)(patterns_file_name(first) - first - 1);
}

static bool below_variable(const char *name, const char *rest, char out[PATH_MAX])
{
    const char *value = getenv(name);

    /* systemd lists several directories with colons between them. */
    return value != NULL && value[0] == '/' &&
           snprintf(out, PATH_MAX, "%.*s/%s", (int)strcspn(value, ":"), value, rest) < PATH_SIZE;
}

static bool in_system_state(uid_t user, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, SYSTEM_STATE_DIRECTORY "/%u", (unsigned)user);
    return access(out, F_OK) == 0 || (user == 0 && typed_is_blank(getenv("HOME")));
}

static bool folder_of(enum place place, const char *first, char out[PATH_MAX])
{
    struct stat directory;

    switch (place) {
    case IN_XDG_STATE:
        return below_variable("XDG_STATE_HOME", "dust", out);
    case IN_SYSTEM_STATE:
        return in_system_state(geteuid(), out);
    case IN_HOME:
        return below_variable("HOME", ".local/state/dust", out);
    case IN_UNIT_STATE:
        return below_variable("STATE_DIRECTORY", ".dust", out);
    default:
        snprintf(out, PATH_MAX, "%.*s", directory_length(first), first);
        return geteuid() == 0 && stat(out, &directory) == 0 && in_system_state(directory.st_uid, out);
    }
}

static bool is_within(const char *path, const char *directory, size_t length)
{
    return strncmp(path, directory, length) == 0 && (path[length] == '/' || path[length] == '\0');
}

/* Writes the real path of the nearest directory that exists, at or above the folder. */
static const char *existing_part(const char *folder, char out[PATH_MAX])
{
    char path[PATH_MAX];

    snprintf(path, sizeof path, "%s", folder);
    while (realpath(path[0] != '\0' ? path : "/", out) == NULL && path[0] != '\0') {
        *strrchr(path, '/') = '\0';
    }
    return out;
}

static bool is_replicated(const char *real, const char *first, const char *replicated)
{
    for (const char *line = replicated; *line != '\0'; line = strchr(line, '\n') + 1) {
        if (is_within(real, line, strcspn(line, "\n"))) {
            return true;
        }
    }
    return is_within(real, first, (size_t)directory_length(first));
}

/* Root may have been given another user's home. That user could lead it elsewhere, and could not use what root creates there. */
static bool is_own(const char *real)
{
    struct stat st;

    return stat(real, &st) == 0 && st.st_uid == geteuid() && eaccess(real, W_OK) == 0;
}

static bool create_folder(const char *folder)
{
    char path[PATH_MAX];

    for (const char *slash = folder; (slash = strchr(slash + 1, '/')) != NULL;) {
        snprintf(path, sizeof path, "%.*s", (int)(slash - folder), folder);
        (void)mkdir(path, strcmp(path, SYSTEM_STATE_DIRECTORY) == 0 ? 0755 : 0700);
    }
    (void)mkdir(folder, 0700);
    return eaccess(folder, W_OK) == 0;
}

bool outside_record_choose_folder(const char *first, const char *replicated, char out[PATH_MAX])
{
    for (enum place place = 0; place < IN_OWNERS_STATE; place++) {
        char real[PATH_MAX] = "";

        if (!folder_of(place, first, out)) {
            continue;
        }
        existing_part(out, real);
        if (is_own(real) && !is_replicated(real, first, replicated) && create_folder(out)) {
            return true;
        }
    }
    return false;
}

/* ---- the file ---- */

/* Machines that share a home have the same path, so the host's name counts too. */
static const char *name_of(const char *first, char out[VID_HEX_SIZE])
{
    char host[HOST_NAME_MAX + 1] = "", text[sizeof host + REAL_PATH_SIZE];
    struct vid hash;

    (void)gethostname(host, sizeof host);
    snprintf(text, sizeof text, "%s:%s", host, first);
    crypto_generichash(hash.b, sizeof hash.b, (const uint8_t *)text, strlen(text), NULL, 0);
    return vid_hex(&hash, out);
}

const char *outside_record_path(const char *first, const struct outside_record *record, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%.*s/%s", PATH_SIZE, record->folder, name_of(first, (char[VID_HEX_SIZE]){0}));
    return out;
}

static bool parse(const char *text, struct outside_record *out)
{
    char cluster[VID_HEX_SIZE], end;
    char has_archive, may_continue, is_final, has_databases;

    if (sscanf(text,
            "#%*[^\n] format=1 cluster=%32s member=%" SCNu64 " starts=%" SCNu64 " serial=%" SCNu64 " identity=%" SCNu64
            " archive=%c continues=%c final=%c databases=%c other_voters=%u majority=%u bind=%4095s others=%4095s%c",
            cluster, &out->member, &out->starts, &out->serial, &out->identity, &has_archive, &may_continue, &is_final,
            &has_databases, &out->n_other_voters, &out->majority, out->peers.bind, out->peers.others,
            &end) != FIELDS + 1) {
        return false;
    }
    if (strcmp(out->peers.others, NO_OTHERS) == 0) {
        out->peers.others[0] = '\0';
    }
    out->has_archive = has_archive == '1';
    out->may_continue = may_continue == '1';
    out->is_final = is_final == '1';
    out->has_databases = has_databases == '1';
    return vid_parse(&out->cluster, cluster);
}

static bool load_from(enum place place, const char *first, struct outside_record *out)
{
    char text[TEXT_SIZE], path[PATH_MAX];

    if (!folder_of(place, first, out->folder) || eaccess(out->folder, W_OK) != 0) {
        return false;
    }
    outside_record_path(first, out, path);
    return smallfile_read(path, text, sizeof text - 1, &(size_t){0}, NULL) == DUST_OK && parse(text, out);
}

bool outside_record_load(const char *first, struct outside_record *out)
{
    for (enum place place = 0; place < PLACES; place++) {
        if (load_from(place, first, out)) {
            return true;
        }
    }
    memset(out, 0, sizeof *out);
    return false;
}

int outside_record_save(const char *first, const struct outside_record *r, struct err *e)
{
    char text[TEXT_SIZE];

    snprintf(text, sizeof text,
        "# What dust has left in %.*s. Without this file, it may miss that the directory was replaced.\n"
        "format=1\ncluster=%s\nmember=%" PRIu64 "\nstarts=%" PRIu64 "\nserial=%" PRIu64 "\nidentity=%" PRIu64
        "\narchive=%d\ncontinues=%d\nfinal=%d\ndatabases=%d\nother_voters=%u\nmajority=%u\nbind=%s\nothers=%s\n",
        directory_length(first), first, vid_hex(&r->cluster, (char[VID_HEX_SIZE]){0}), r->member, r->starts, r->serial,
        r->identity, r->has_archive, r->may_continue, r->is_final, r->has_databases, r->n_other_voters, r->majority,
        r->peers.bind, r->peers.others[0] != '\0' ? r->peers.others : NO_OTHERS);
    return smallfile_save(r->folder, name_of(first, (char[VID_HEX_SIZE]){0}), text, strlen(text), e);
}

void outside_record_forget(const char *first)
{
    struct outside_record record;

    for (enum place place = 0; place < PLACES; place++) {
        if (folder_of(place, first, record.folder) &&
            unlink(outside_record_path(first, &record, (char[PATH_MAX]){0})) == 0) {
            (void)folder_flush(record.folder, NULL);
        }
    }
}
