"""Connects to the MySQL of DATABASE_URL."""

import os
from urllib.parse import urlsplit

import pymysql

URL = urlsplit(os.environ["DATABASE_URL"])
LOGIN = {"host": URL.hostname, "port": URL.port, "user": URL.username, "password": URL.password}
DATABASE = URL.path[1:]


def set_up_django():
    import django
    from django.conf import settings

    pymysql.install_as_MySQLdb()  # mysqlclient would need a compiler and headers
    login = {name.upper(): value for name, value in LOGIN.items()}
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.mysql", "NAME": DATABASE, "CONN_MAX_AGE": 600, **login}})
    django.setup()
