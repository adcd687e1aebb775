from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from django.db import connections
from django.test import TestCase, TransactionTestCase

from visits.models import Visit


class InTransaction(TestCase):
    databases = {"default", "mirror"}

    def test_write(self):
        Visit.objects.create(number=1)
        self.assertEqual(Visit.objects.count(), 1)
        self.assertEqual(list(Path().glob("*-dust")), [])


class Committed(TransactionTestCase):
    databases = {"default", "mirror"}

    def test_mirror(self):
        Visit.objects.create(number=1)
        self.assertEqual(Visit.objects.using("mirror").count(), 1)

    def test_another_thread(self):
        def write():
            Visit.objects.create(number=1)
            connections.close_all()

        with ThreadPoolExecutor() as pool:
            pool.submit(write).result()
        self.assertEqual(list(Path().glob("*-dust")), [])
