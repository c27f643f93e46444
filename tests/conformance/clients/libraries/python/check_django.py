"""django-redis as Django's cache and as the store of its sessions."""

import django
from attempts import URL, expect, say, serve, wait_for
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache

settings.configure(
    SECRET_KEY="only for this test",
    CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"{URL}/1"}},
)
django.setup()
sessions = {}


def check_cache():
    cache.set("user", {"name": "ada"})
    expect((cache.get("user"), cache.add("user", "other")), ({"name": "ada"}, False), "a value")
    expect(0 < cache.ttl("user") <= 300, True, "the default timeout")
    expect((cache.persist("user"), cache.ttl("user")), (True, None), "a value without timeout")
    expect((cache.delete("user"), cache.get("user")), (True, None), "a deleted value")
    cache.set_many({"page:1": 1, "page:2": 2, "other": 3})
    expect(cache.get_many(["page:1", "page:2", "page:3"]), {"page:1": 1, "page:2": 2}, "many values")
    expect(sorted(cache.iter_keys("page:*")), ["page:1", "page:2"], "keys")
    expect((cache.delete_pattern("page:*"), cache.keys("*")), (2, ["other"]), "deleting by pattern")
    expect((cache.sadd("tags", "a", "b"), cache.smembers("tags")), (2, {"a", "b"}), "a set")
    with cache.lock("lock"):
        expect(cache.lock("lock").acquire(blocking=False), False, "a held lock")
    cache.touch("other", 0.1)
    wait_for("a value expires", lambda: cache.get("other") is None)
    cache.clear()
    expect(cache.keys("*"), [], "a cleared cache")


def attempt(number):
    cache.incr("visits")
    session = SessionStore()
    session["number"] = number
    session.save()
    sessions[session.session_key] = number


check_cache()
cache.set("visits", 0, timeout=None)
serve(attempt)
say("count", cache.get("visits"))
say("count", sum(SessionStore(key).get("number") == number for key, number in sessions.items()))
