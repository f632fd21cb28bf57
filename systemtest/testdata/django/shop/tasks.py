from contextlib import suppress
from queue import Empty

from celery import Celery
from django.apps import apps
from django.conf import settings
from kombu.transport import redis

app = Celery("shop")


class DrainingChannel(redis.Channel):
    """Requeues the task that Redis returns during a worker's shutdown. Celery 5.2 loses it, also without Kontiki."""

    def close(self):
        if self._in_poll:
            with suppress(Empty):
                self._brpop_read()
        super().close()


redis.Transport.Channel = DrainingChannel


@app.task
def ship(order):
    apps.get_model("shop.Order").objects.filter(id=order).update(shipped_by=settings.VERSION)
