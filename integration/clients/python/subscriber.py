"""Subscribes to a channel with redis-py and reports the messages received before an end marker.

Arguments: host, port, channel, and the end marker message.
"""

import json
import sys

import redis

host, port, channel, last = sys.argv[1:]
subscriber = redis.Redis(host=host, port=int(port), decode_responses=True).pubsub()
subscriber.subscribe(channel)
messages = []
for message in subscriber.listen():
    if message["type"] == "subscribe":
        print(json.dumps({"event": "subscribed"}), flush=True)
    elif message["data"] == last:
        break
    else:
        messages.append(message["data"])
print(json.dumps({"event": "done", "messages": messages}), flush=True)
