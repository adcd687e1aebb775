/* The structures have begun like this since SQLite 3.17. The fields whose values are known prove that they still do.
 *
 *   after a page's buffer   8 bytes (since 3.55), and at pPage: pBuf, pExtra
 *   PgHdr, at pExtra        pPage, pData, pExtra, pCache, pDirty, pPager, 32 bits of pgno
 *   Pager                   pVfs, and a byte each of exclusiveMode, journalMode, useJournal, noSync
 *   BtShared                pPager, db
 *   sqlite3, at db          pVfs, pVdbe, pDfltColl, mutex, aDb, 32 bits of nDb
 *   Vdbe, at pVdbe          db, the previous, the next, pParse, and 32 bits each of nVar, magic (until 3.38), nMem, nCursor, cacheCtr, pc
 *   Db, at aDb              zDbSName, pBt, two bytes, pSchema
 *   Btree, at pBt           db, the BtShared, a byte of inTrans
 *
 * Two groups in Pager move with the version and the build. They are searched for in the pager that is writing:
 *
 *   8 bytes that begin with eState, and 32 bits each of dbSize and dbOrigSize
 *   zFilename, zJournal, xBusyHandler, the BtShared, and some way behind them pPCache
 *
 * A SQLite in WebAssembly has pointers of 32 bits, which count from the start of its memory. */
#include "tools/dust/run/view/pager_probe.h"

#include <fcntl.h>
#include <string.h>

#include "tools/dust/common/member_path.h"
#include "vfs/util/first_word.h"

enum { PGHDR_PAGE, PGHDR_DATA, PGHDR_CACHE = 3, PGHDR_PAGER = 5, PGHDR_PGNO = 6 };
enum { PAGER_EXCLUSIVE, PAGER_JOURNAL_MODE, PAGER_USES_JOURNAL, PAGER_NO_SYNC, PAGER_BYTES };
enum { SHARED_PAGER, SHARED_CONNECTION };
enum { CONNECTION_STATEMENTS = 1, CONNECTION_DATABASES = 4, CONNECTION_COUNT };
enum { STATEMENT_CONNECTION, STATEMENT_NEXT = 2, STATEMENT_POINTERS = 4 };
enum { DB_BTREE = 1, DB_FIELDS = 4 };
enum { BTREE_CONNECTION, BTREE_SHARED, BTREE_TRANSACTION };

enum { JOURNAL_DELETE = 0, JOURNAL_PERSIST = 1, JOURNAL_OFF = 2, JOURNAL_TRUNCATE = 3, JOURNAL_WAL = 5 };
enum { STATE_LOCKED = 2, STATE_FINISHED = 5 }; /* the states after the first, up to the second, have changes */

#define PAGE_FIELDS_MOVED_BYTES 8U
#define TRANSACTION_READ 1
#define TRANSACTION_WRITE 2
#define STACK_SEARCHED_WORDS 128U
#define DATABASES_MAX 127U
#define STATEMENTS_MAX 10000U
#define STATEMENT_COUNTER 4U /* among the numbers of 32 bits */
#define STATEMENT_MAGIC_MIN 0x10000000U
#define STATEMENT_TEXT_WITHIN(width) (144U + 16U * (width)) /* bytes; the structure is longer */
#define PAGER_SEARCHED_BYTES 448U                           /* its files and names follow it in the same allocation */
#define STATE_FIRST_BYTE 12U                                /* after pVfs */
#define STATE_LAST_BYTE 15U
#define STATE_GROUP_BYTES 8U
#define NAME_BEFORE_SHARED 3U

/* 0 if it cannot be read. The supported processors are little-endian. */
static uint64_t number_at(const struct pager *p, uint64_t pointer, size_t width)
{
    uint64_t number = 0;

    return caller_read(p->caller, p->base + pointer, &number, width) ? number : 0;
}

static uint64_t field_of(const struct pager *p, uint64_t pointer, size_t field)
{
    return pointer != 0 ? number_at(p, pointer + field * p->width, p->width) : 0;
}

static bool read_settings(const struct pager *p, uint64_t pager, uint8_t out[PAGER_BYTES])
{
    return caller_read(p->caller, p->base + pager + p->width, out, PAGER_BYTES) && out[PAGER_EXCLUSIVE] <= 1 &&
           out[PAGER_JOURNAL_MODE] <= JOURNAL_WAL && out[PAGER_USES_JOURNAL] <= 1 && out[PAGER_NO_SYNC] <= 1;
}

/* Follows the pointers from the page's buffer to its Pager, on the assumption that a pointer has `width` bytes, and that
 * pBuf is `distance` bytes from the buffer's start. */
static bool probe(struct pager *out, const struct caller *c, size_t distance, uint64_t pgno, size_t width)
{
    struct pager p = {.caller = c, .width = width};
    uint64_t buffer = field_of(&p, c->args[1] + distance, 0), header = field_of(&p, c->args[1] + distance, 1);
    uint8_t settings[PAGER_BYTES];

    /* pBuf points at the buffer itself. Any difference from its real address is the start of a WebAssembly memory, so
     * there must be none with 64 bits. */
    p.base = c->args[1] - buffer;
    if (buffer == 0 || (width == sizeof p.base && p.base != 0)) {
        return false;
    }

    /* These fields have known values, which confirm the layout. */
    if (field_of(&p, header, PGHDR_PAGE) != buffer + distance || field_of(&p, header, PGHDR_DATA) != buffer) {
        return false;
    }
    if (pgno != PAGER_ANY_PAGE && (uint32_t)field_of(&p, header, PGHDR_PGNO) != pgno) {
        return false;
    }
    p.address = field_of(&p, header, PGHDR_PAGER);
    p.cache = field_of(&p, header, PGHDR_CACHE);
    if (!read_settings(&p, p.address, settings)) {
        return false;
    }
    p.is_exclusive = settings[PAGER_EXCLUSIVE] != 0;
    p.has_journal = settings[PAGER_JOURNAL_MODE] != JOURNAL_OFF;
    p.flushes = settings[PAGER_NO_SYNC] == 0;
    *out = p;
    return true;
}

bool pager_probe(struct pager *out, const struct caller *c, size_t page_size, uint64_t pgno)
{
    for (size_t width = sizeof(uint64_t); width >= sizeof(uint32_t); width /= 2) {
        if (probe(out, c, page_size + PAGE_FIELDS_MOVED_BYTES, pgno, width) || probe(out, c, page_size, pgno, width)) {
            return true;
        }
    }
    return false;
}

/* ---- the connection's other databases ---- */

struct connection {
    uint64_t address;
    size_t state_at;   /* in each Pager, in bytes */
    size_t name_field; /* in each Pager, in pointers */
};

static uint64_t field_in(const struct pager *p, const uint8_t *bytes, size_t field)
{
    uint64_t number = 0;

    memcpy(&number, bytes + field * p->width, p->width);
    return number;
}

/* Finds the offset of eState in a Pager that is writing. The bytes before it are booleans, so it is the first one above
 * 1. */
static bool find_state(const struct pager *p, const uint8_t *bytes, size_t *at)
{
    for (*at = p->width + STATE_FIRST_BYTE; *at <= p->width + STATE_LAST_BYTE; ++*at) {
        if (bytes[*at] >= STATE_LOCKED) {
            return bytes[*at] <= STATE_FINISHED;
        }
    }
    return false;
}

/* Finds the connection that owns the pager, and the places of the fields that move between builds. */
static bool find_connection(const struct pager *p, struct connection *out)
{
    uint8_t bytes[PAGER_SEARCHED_BYTES];
    size_t field = 0;

    if (!caller_read(p->caller, p->base + p->address, bytes, sizeof bytes) || !find_state(p, bytes, &out->state_at)) {
        return false;
    }

    /* Find pPCache, whose value is known. The BtShared is the nearest field before it that points back to this
     * pager. */
    while (field < sizeof bytes / p->width && field_in(p, bytes, field) != p->cache) {
        field++;
    }
    while (field-- > NAME_BEFORE_SHARED) {
        uint64_t shared = field_in(p, bytes, field);

        if (field_of(p, shared, SHARED_PAGER) == p->address) {
            out->address = field_of(p, shared, SHARED_CONNECTION);
            out->name_field = field - NAME_BEFORE_SHARED;
            return true;
        }
    }
    return false;
}

/* Returns whether a pager has changed its database in this transaction. BEGIN IMMEDIATE gives every empty database a
 * first page, which is no change to its content. */
static bool has_changes(const struct pager *p, const struct connection *conn, uint64_t pager)
{
    const size_t width = sizeof(uint32_t);
    uint64_t state = number_at(p, pager + conn->state_at, 1);
    uint64_t sizes = pager + (conn->state_at + STATE_GROUP_BYTES + width - 1) / width * width;
    bool is_blank = number_at(p, sizes, width) == 1 && number_at(p, sizes + width, width) == 0;

    return state > STATE_LOCKED && state <= STATE_FINISHED && !is_blank;
}

static bool has_durable_journal(const struct pager *p, uint64_t pager, bool counts_wal)
{
    uint8_t settings[PAGER_BYTES], mode;

    if (!read_settings(p, pager, settings) || settings[PAGER_NO_SYNC] != 0) {
        return false;
    }
    mode = settings[PAGER_JOURNAL_MODE];
    if (mode == JOURNAL_WAL) {
        return counts_wal;
    }
    return mode == JOURNAL_DELETE || mode == JOURNAL_PERSIST || mode == JOURNAL_TRUNCATE;
}

static bool is_replicated(const struct pager *p, const struct connection *conn, uint64_t pager)
{
    char path[PATH_MAX];

    if (pager == p->address) {
        return true;
    }
    return caller_read_text(p->caller, p->base + field_of(p, pager, conn->name_field), path) && path[0] == '/' &&
           caller_resolve(p->caller, AT_FDCWD, path) && is_member(path);
}

/* The pager of this B-tree if the connection has a write transaction on it, or 0. */
static uint64_t writing_pager(const struct pager *p, const struct connection *conn, uint64_t btree)
{
    if (field_of(p, btree, BTREE_CONNECTION) != conn->address ||
        (uint8_t)field_of(p, btree, BTREE_TRANSACTION) != TRANSACTION_WRITE) {
        return 0;
    }
    return field_of(p, field_of(p, btree, BTREE_SHARED), SHARED_PAGER);
}

static bool has_file_name(const struct pager *p, const struct connection *conn, uint64_t btree)
{
    uint64_t pager = field_of(p, field_of(p, btree, BTREE_SHARED), SHARED_PAGER);

    return number_at(p, field_of(p, pager, conn->name_field), 1) == '/';
}

/* Has the statement been stepped since it was prepared or reset? Its program counter is negative otherwise. */
static bool has_begun(const struct pager *p, uint64_t statement)
{
    const size_t width = sizeof(uint32_t);
    uint64_t numbers = statement + STATEMENT_POINTERS * p->width;
    bool has_magic = number_at(p, numbers + width, width) >= STATEMENT_MAGIC_MIN;

    return (int32_t)number_at(p, numbers + (STATEMENT_COUNTER + has_magic) * width, width) >= 0;
}

enum statement_kind { STATEMENT_OTHER, STATEMENT_QUERY, STATEMENT_MAINTENANCE };

/* The place of zSql differs between versions, so each field is tried. */
static enum statement_kind kind_of_statement(const struct pager *p, uint64_t statement)
{
    char text[PATH_MAX];

    for (size_t i = STATEMENT_POINTERS; i * p->width < STATEMENT_TEXT_WITHIN(p->width); i++) {
        uint64_t pointer = field_of(p, statement, i);

        if (pointer == 0 || !caller_read_text(p->caller, p->base + pointer, text)) {
            continue;
        }
        if (is_maintenance_statement(text)) {
            return STATEMENT_MAINTENANCE;
        }
        if (first_word_is(text, "SELECT")) {
            return STATEMENT_QUERY;
        }
    }
    return STATEMENT_OTHER;
}

/* The statement that commits has begun too, so this is false for a COMMIT. */
static bool runs_only_maintenance(const struct pager *p, const struct connection *conn)
{
    uint64_t statement = field_of(p, conn->address, CONNECTION_STATEMENTS);
    bool is_found = false;

    for (unsigned i = 0; i < STATEMENTS_MAX && field_of(p, statement, STATEMENT_CONNECTION) == conn->address; i++) {
        enum statement_kind kind = has_begun(p, statement) ? kind_of_statement(p, statement) : STATEMENT_QUERY;

        if (kind == STATEMENT_OTHER) {
            return false;
        }
        is_found = is_found || kind == STATEMENT_MAINTENANCE;
        statement = field_of(p, statement, STATEMENT_NEXT);
    }
    return is_found && statement == 0;
}

/* Walks the databases of the pager's connection, to count the replicated ones that the transaction has changed, and to
 * tell whether it will use a super-journal. */
struct pager_transaction pager_probe_transaction(const struct pager *p, bool counts_wal)
{
    struct pager_transaction txn = {.n_atomic = 0};
    struct connection conn;
    unsigned n_databases, n_durable = 0;
    uint64_t databases;

    if (!find_connection(p, &conn)) {
        return txn;
    }
    databases = field_of(p, conn.address, CONNECTION_DATABASES);
    n_databases = (uint32_t)field_of(p, conn.address, CONNECTION_COUNT);
    for (size_t i = 0; i < n_databases && i < DATABASES_MAX; i++) {
        uint64_t pager = writing_pager(p, &conn, field_of(p, databases, i * DB_FIELDS + DB_BTREE));

        if (pager != 0 && has_durable_journal(p, pager, counts_wal)) {
            n_durable++;
            txn.n_atomic += has_changes(p, &conn, pager) && is_replicated(p, &conn, pager);
        }
    }

    /* SQLite uses a super-journal when more than one database of the transaction has a durable journal. It names that after the main one. */
    txn.has_super_journal = n_durable > 1 && has_file_name(p, &conn, field_of(p, databases, DB_BTREE));
    txn.is_maintenance = txn.n_atomic > 1 && runs_only_maintenance(p, &conn);
    return txn;
}

/* ---- the transaction that asks for a lock ---- */

/* Is this a B-tree with a read transaction? It and its BtShared name the same connection, which lists it. */
static bool is_reading_btree(const struct pager *p, uint64_t btree)
{
    uint64_t fields[BTREE_TRANSACTION + 1], databases;
    unsigned n_databases;

    if (!caller_read(p->caller, btree, fields, sizeof fields) ||
        (uint8_t)fields[BTREE_TRANSACTION] != TRANSACTION_READ ||
        field_of(p, fields[BTREE_SHARED], SHARED_CONNECTION) != fields[BTREE_CONNECTION]) {
        return false;
    }
    databases = field_of(p, fields[BTREE_CONNECTION], CONNECTION_DATABASES);
    n_databases = (uint32_t)field_of(p, fields[BTREE_CONNECTION], CONNECTION_COUNT);
    for (size_t i = 0; i < n_databases && i < DATABASES_MAX; i++) {
        if (field_of(p, databases, i * DB_FIELDS + DB_BTREE) == btree) {
            return true;
        }
    }
    return false;
}

/* Searches the caller's stack for a B-tree that is in a read transaction. The lock's description is on the stack, and
 * the functions above it have saved their pointer to the B-tree there. */
bool pager_probe_has_read(const struct caller *c)
{
    const struct pager p = {.caller = c, .width = sizeof(uint64_t)};
    uint64_t words[STACK_SEARCHED_WORDS];

    if (!caller_read(c, c->args[2], words, sizeof words)) {
        return false;
    }
    for (size_t i = 0; i < STACK_SEARCHED_WORDS; i++) {
        bool may_be_pointer = words[i] > UINT16_MAX && words[i] % sizeof(uint64_t) == 0;

        if (may_be_pointer && is_reading_btree(&p, words[i])) {
            return true;
        }
    }
    return false;
}
