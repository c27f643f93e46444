"""Writes through the Python client. bench/src/system/clients.rs describes the argument and the output."""

import asyncio
import json
import sys
from time import perf_counter

from hostd import AsyncClient


async def measure(client: AsyncClient, plan: dict[str, int]) -> dict[str, float]:
    keys, stride, value_bytes = plan["keys"], plan["stride"], plan["value_bytes"]
    seconds = plan["duration_ms"] / 1e3
    begin = perf_counter() + plan["warmup_ms"] / 1e3
    until = begin + seconds
    latencies: list[float] = []
    total = 0

    async def caller() -> None:
        nonlocal total
        while (start := perf_counter()) < until:
            number = plan["first"] + total
            total += 1
            await client.call("set", f"key:{number * stride % keys:012}", str(number).zfill(value_bytes))
            if begin <= (end := perf_counter()) < until:
                latencies.append(end - start)

    await asyncio.gather(*(caller() for _ in range(plan["callers"])))
    latencies.sort()
    p50, p99 = (latencies[int(q * len(latencies))] * 1e6 if latencies else 0 for q in (0.5, 0.99))
    return {"operations": len(latencies), "errors": 0, "seconds": seconds, "p50_us": p50, "p99_us": p99, "total": total}


async def main() -> None:
    async with AsyncClient() as client:
        await client.connect()
        print(json.dumps(await measure(client, json.loads(sys.argv[1]))))


if __name__ == "__main__":
    asyncio.run(main())
