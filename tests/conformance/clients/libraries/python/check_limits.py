"""Each strategy of limits, and Flask-Limiter. Every hit must be counted once."""

import limits
from attempts import URL, expect, say, serve, wait_for
from flask import Flask
from flask_limiter import Limiter
from limits.strategies import STRATEGIES

MANY = 1_000_000

storage = limits.storage.storage_from_string(URL)
strategies = {name: strategy(storage) for name, strategy in STRATEGIES.items()}
many = limits.RateLimitItemPerDay(MANY)

app = Flask(__name__)
app.testing = True
limiter = Limiter(lambda: "ada", app=app, storage_uri=URL, headers_enabled=True)


@app.get("/few")
@limiter.limit("3 per day")
def few_times():
    return "ok"


@app.get("/many")
@limiter.limit(f"{MANY} per day")
def many_times():
    return "ok"


def check_strategy(name, strategy):
    few, brief = limits.parse("3 per day"), limits.parse("1 per second")
    expect([strategy.hit(few, name) for _ in range(4)], [True, True, True, False], f"hits of {name}")
    expect(strategy.test(few, name), False, f"a used limit of {name}")
    strategy.clear(few, name)
    expect(strategy.get_window_stats(few, name).remaining, 3, f"a cleared limit of {name}")
    expect(strategy.hit(brief, name), True, f"the first hit of {name}")
    return lambda: strategy.hit(brief, name)


def attempt(_number):
    for name, strategy in strategies.items():
        expect(strategy.hit(many, name), True, f"a hit of {name}")
    expect(app.test_client().get("/many").status_code, 200, "a request within the limit")


for hit_again in [check_strategy(name, strategy) for name, strategy in strategies.items()]:
    wait_for("the next window", hit_again)
expect([app.test_client().get("/few").status_code for _ in range(4)], [200, 200, 200, 429], "requests")
limiter.reset()
expect(app.test_client().get("/few").status_code, 200, "a request after a reset")

serve(attempt)
for name, strategy in strategies.items():
    say("count", MANY - strategy.get_window_stats(many, name).remaining)
# This request counts too.
say("count", MANY - 1 - int(app.test_client().get("/many").headers["X-RateLimit-Remaining"]))
