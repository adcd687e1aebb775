/* A Python interpreter that contains SQLite, and exports it to Python's module and to ctypes.
 * tools/dev/fetch-sqlite builds it. */
#ifdef AMALGAMATION
#define HAVE_FDATASYNC 1
#define HAVE_USLEEP 1
#define SQLITE_ENABLE_DESERIALIZE 1
#define SQLITE_ENABLE_FTS4 1
#define SQLITE_ENABLE_FTS5 1
#define SQLITE_ENABLE_RTREE 1
#include AMALGAMATION

#if SQLITE_VERSION_NUMBER < 3034000
/* tests/sql/capi.py asks for the state of all schemas together. */
int sqlite3_txn_state(sqlite3 *db, const char *schema)
{
    int state = 0;

    (void)schema;
    for (int i = 0; i < db->nDb; i++) {
        Btree *tree = db->aDb[i].pBt;

        state = tree != NULL && tree->inTrans > state ? tree->inTrans : state;
    }
    return state;
}
#endif
#endif

int Py_BytesMain(int argc, char **argv);

int main(int argc, char **argv)
{
    return Py_BytesMain(argc, argv);
}
