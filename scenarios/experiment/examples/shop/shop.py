"""The same shop in Python: pip install nats-py. It is correct unless SHOP_BUG names a mistake."""

import asyncio
import json
import logging
import os
import sys
import uuid

import nats
from nats.js.api import ConsumerConfig

BUGS = (
    "retry-without-id", "retry-after-window", "publish-lost", "acked-without-work", "repeated-effect",
    "ack-wait-exceeded", "never-reconnected", "one-server", "stays-silent", "slow-consumer",
)
BUG = os.environ.get("SHOP_BUG")
TIMEOUT, ACK_WAIT = 2, 5  # seconds
FAILURES = (nats.errors.Error, asyncio.TimeoutError)


async def retry(what, attempt):
    while True:
        try:
            return await attempt()
        except FAILURES as error:
            logging.warning("%s: %s", what, error)
            await asyncio.sleep(TIMEOUT / 4)


async def store(js, subject, order, msg_id):
    """Publishes until the stream has acknowledged the message."""
    data, headers = json.dumps({"order": order}).encode(), msg_id and {"Nats-Msg-Id": msg_id}
    await retry(f"publish to {subject}", lambda: js.publish(subject, data, headers=headers))


async def checkout(nc, js):
    """Takes four orders a second."""
    while True:
        await asyncio.sleep(0.25)
        order = uuid.uuid4().hex[:12]
        await retry("count a view", lambda: nc.publish("views.page", b"checkout"))
        if BUG == "publish-lost":
            await js.publish_async("orders.new", json.dumps({"order": order}).encode())
        else:
            await store(js, "orders.new", order, None if BUG == "retry-without-id" else order)


async def billing(js, orders):
    """Writes an invoice for each order."""
    async with asyncio.TaskGroup() as tasks:
        while True:
            try:
                for msg in await orders.fetch(timeout=TIMEOUT):
                    tasks.create_task(bill(js, msg))
            except FAILURES as error:
                if BUG == "stays-silent":
                    logging.warning("billing ends: %s", error)
                    return
                await asyncio.sleep(TIMEOUT / 4)


async def bill(js, msg):
    order = json.loads(msg.data)["order"]
    if BUG == "acked-without-work":
        await msg.ack()
    if BUG == "ack-wait-exceeded":
        await asyncio.sleep(ACK_WAIT + 1)
    await store(js, "invoices.new", order, uuid.uuid4().hex if BUG == "repeated-effect" else f"invoice-{order}")
    if BUG != "acked-without-work":
        await retry("ack", msg.ack)


async def analytics(_view):
    if BUG == "slow-consumer":
        await asyncio.sleep(1)


async def connect():
    async def log(error):
        logging.warning("%s", error)

    servers = os.environ["NATS_URL"].split(",")
    nc = nats.NATS()
    if BUG == "one-server":
        servers = servers[:1]
        ignore_discovered_servers(nc)
    await nc.connect(servers, name="shop", error_cb=log, ping_interval=TIMEOUT,
                     max_reconnect_attempts=1 if BUG == "never-reconnected" else -1, reconnect_time_wait=1)
    return nc


def ignore_discovered_servers(nc):
    """nats-py has no option for it. A cluster with no_advertise has the same effect."""
    process = nc._process_info
    nc._process_info = lambda info, **how: process({k: v for k, v in info.items() if k != "connect_urls"}, **how)


async def set_up(js):
    window = TIMEOUT / 2 if BUG == "retry-after-window" else 3600
    for name in ("ORDERS", "INVOICES"):
        await js.add_stream(name=name, subjects=[f"{name.lower()}.>"], num_replicas=3, duplicate_window=window)
    return await js.pull_subscribe("orders.>", "billing", "ORDERS", ConsumerConfig(ack_wait=ACK_WAIT))


async def main():
    nc = await connect()
    js = nc.jetstream(timeout=TIMEOUT)
    await nc.subscribe("views.>", cb=analytics, pending_msgs_limit=20 if BUG == "slow-consumer" else 500_000)
    orders = await retry("set up", lambda: set_up(js))
    logging.info("the shop is open")
    await asyncio.gather(checkout(nc, js), billing(js, orders))


if __name__ == "__main__":
    if BUG and BUG not in BUGS:
        sys.exit("SHOP_BUG must be one of " + ", ".join(BUGS))
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    asyncio.run(main())
