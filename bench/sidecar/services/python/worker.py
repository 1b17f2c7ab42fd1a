"""A worker like the one in examples/workers."""
import base64
import json
import sys

from work import handle

print('{"ready":true}', flush=True)
for line in sys.stdin.buffer:
    got = json.loads(line)
    for message in got if isinstance(got, list) else [got]:
        handle(base64.b64decode(message["body"]))
        print(json.dumps({"id": message["id"], "verdict": "done"}), flush=True)
