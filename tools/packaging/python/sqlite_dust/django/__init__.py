"""A Django database backend: `"ENGINE": "sqlite_dust.django"`, with dust's options in OPTIONS."""
from django.db import connections

from .base import DatabaseWrapper

__all__ = ["start"]


def start() -> None:
    """Starts the member of every database that uses this backend. Call it at the end of wsgi.py or asgi.py.

    Django opens a database only when a request needs it. Until then, the member would not vote or replicate.
    """
    for connection in connections.all():
        if isinstance(connection, DatabaseWrapper):
            connection.start_member()
