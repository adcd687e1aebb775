import json
import os
from pathlib import Path

SECRET_KEY = "for tests only"
ALLOWED_HOSTS = ["127.0.0.1"]
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions", "visits"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
ROOT_URLCONF = "urls"
WSGI_APPLICATION = "wsgi.application"

DATABASE = {
    "ENGINE": "sqlite_dust.django",
    "NAME": Path(__file__).resolve().parent / "db.sqlite3",
    "OPTIONS": json.loads(os.environ["SITE_OPTIONS"]),
}
DATABASES = {
    "default": {**DATABASE, "TEST": {"NAME": os.environ.get("SITE_TEST_NAME")}},
    "mirror": {**DATABASE, "TEST": {"MIRROR": "default"}},
}
