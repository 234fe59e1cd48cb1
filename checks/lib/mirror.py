"""A mirror of Debian's archive that fetches each file once: mirror.py ADDRESS PORT FOLDER."""

import os
import shutil
import sys
import tempfile
import urllib.error
import urllib.request
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

ARCHIVE = "http://deb.debian.org"


class Handler(SimpleHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        file = Path(self.translate_path(self.path))
        try:
            if not file.exists():
                self.fetch(file)
        except urllib.error.HTTPError as error:
            self.send_error(error.code)
        else:
            super().do_GET()

    def fetch(self, file: Path) -> None:
        file.parent.mkdir(parents=True, exist_ok=True)
        with urllib.request.urlopen(ARCHIVE + self.path, timeout=60) as source:
            with tempfile.NamedTemporaryFile(dir=file.parent, delete=False) as part:
                shutil.copyfileobj(source, part)
        os.replace(part.name, file)

    def log_message(self, format: str, *args: object) -> None:
        pass


if __name__ == "__main__":
    ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), partial(Handler, directory=sys.argv[3])).serve_forever()
