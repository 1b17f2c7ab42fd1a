"""A view that publishes. So does the import, which gunicorn --preload runs before it forks."""

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
from holdfast_mq import App, PublishError

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["127.0.0.1"])
app = App()
app.publish_blocking("preloaded", queue="out", declare=True, timeout=60)


def send(request, queue, timeout):
    try:
        return HttpResponse(app.publish_blocking(request.body, queue=queue, timeout=timeout))
    except PublishError as error:
        return HttpResponse(f"unknown={error.outcome_unknown}: {error}", status=503)


urlpatterns = [path("<queue>/<int:timeout>", send)]
application = get_wsgi_application()
