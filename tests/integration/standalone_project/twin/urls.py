from django.core.files.storage import default_storage
from django.http import HttpResponse, JsonResponse
from django.urls import include, path
from django.views.decorators.csrf import csrf_exempt
from rest_framework.decorators import api_view
from rest_framework.response import Response
from rest_framework_simplejwt.views import TokenObtainPairView

from twin.apps import SEEN


@api_view()
def who(request):
    return Response(str(request.user))


urlpatterns = [
    path("accounts/", include("allauth.urls")),
    path("token", TokenObtainPairView.as_view()),
    path("who", who),
    path("seen", lambda request: JsonResponse(SEEN)),
    path("hello/", lambda request: HttpResponse("hello")),
    path("broken", lambda request: 1 / 0),
    path("document", lambda request: default_storage.open("../secret")),
    path("upload", csrf_exempt(lambda request: HttpResponse(request.FILES["file"].size))),
]
