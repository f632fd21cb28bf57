from celery import Celery
from django.apps import apps
from django.conf import settings

app = Celery("shop")


@app.task
def ship(order):
    apps.get_model("shop.Order").objects.filter(id=order).update(shipped_by=settings.VERSION)
