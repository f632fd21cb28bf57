from django.conf import settings
from django.db import connection
from django.http import HttpResponse
from django.urls import path

from .models import Order
from .tasks import ship


def order(request):
    ship.delay(Order.objects.create().id)
    return HttpResponse(settings.VERSION)


def sql(request):
    with connection.cursor() as cursor:
        cursor.execute(request.GET["q"])
        return HttpResponse(str(cursor.fetchone()[0]))


urlpatterns = [path("", order), path("sql", sql)]
