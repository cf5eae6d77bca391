from django.apps import AppConfig

SEEN = {"middlewares": 0}


class TwinConfig(AppConfig):
    name = "twin"

    def ready(self):
        from gossip import background, signals

        signals.entry_changed.connect(note_change)
        background.run_in_background(note_job)


def note_change(**_):
    SEEN["signal"] = True


async def note_job():
    SEEN["job"] = True


def middleware(get_response):
    SEEN["middlewares"] += 1
    return get_response
