"""Django with its own backend and default settings. Each line of the input is a name, for which the threads race.

It prints one line for each race: how many threads have created the row, and the errors."""
import json
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import django
from django.conf import settings
from django.db import connection, models

path, n_threads = sys.argv[1], int(sys.argv[2])
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": path}},
                   DEFAULT_AUTO_FIELD="django.db.models.AutoField")
django.setup()
start = threading.Barrier(n_threads)


class Tag(models.Model):
    name = models.CharField(max_length=20, unique=True)

    class Meta:
        app_label = "race"


def race(name):
    start.wait()
    try:
        return Tag.objects.get_or_create(name=name)[1]
    except Exception as error:
        return repr(error)


with ThreadPoolExecutor(n_threads) as threads:
    for line in sys.stdin:
        if line == "migrate\n":
            with connection.schema_editor() as editor:
                editor.create_model(Tag)
        results = list(threads.map(race, [line.strip()] * n_threads))
        print(json.dumps([results.count(True), [each for each in results if isinstance(each, str)]]), flush=True)
