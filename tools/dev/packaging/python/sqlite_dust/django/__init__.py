"""A Django database backend: `"ENGINE": "sqlite_dust.django"`, with dust's options in OPTIONS."""
from django.db import connections

from .base import DatabaseWrapper

__all__ = ["start"]


def start() -> bool:
    """Starts the member of every database that uses this backend. Call it at the end of wsgi.py or asgi.py.

    Django opens a database only when a request needs it. Until then, the member would not vote or replicate.
    Returns False if the option plain_off_linux has left a database without a member, and True otherwise.
    """
    databases = [connection for connection in connections.all() if isinstance(connection, DatabaseWrapper)]
    members = [database for database in databases if not database.is_plain]
    for database in members:
        database.start_member()
    return len(members) == len(databases)
