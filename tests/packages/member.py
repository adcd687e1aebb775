"""usage: member.py PATH BIND [JOIN ...]. See Program in language_support.py."""
import json
import sys

import sqlite_dust

path, bind, *join = sys.argv[1:]
db = sqlite_dust.connect(path, bind=bind, join=join, timeout=30, isolation_level=None)
for line in sys.stdin:
    print(json.dumps(db.execute(line).fetchall()), flush=True)
db.close()
