import sqlite_dust.django
from django.core.wsgi import get_wsgi_application

application = get_wsgi_application()
sqlite_dust.django.start()
