from django.db import transaction
from django.http import HttpResponse
from django.urls import path

from visits.models import Visit


@transaction.atomic
def count(request):
    """Reads before it writes, which conflicts unless the transaction takes the write lock at its start."""
    return HttpResponse(str(Visit.objects.create(number=Visit.objects.count() + 1).number))


urlpatterns = [path("count", count), path("ping", lambda request: HttpResponse("pong"))]
