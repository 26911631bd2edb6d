"""Fetches the libraries of the web page from their npm packages: `ops/dev vendor`.

`node/web/vendor/vendor.json` names them. The command writes the files, their licences and their
hashes; it needs npm. A test compares the files with the hashes.
"""

from __future__ import annotations

import hashlib
import json
import re
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any, Final

FOLDER: Final = Path(__file__).parents[2] / "node" / "web" / "vendor"
MANIFEST: Final = FOLDER / "vendor.json"
SOURCE_MAP: Final = re.compile(rb"\n?(//|/\*)# sourceMappingURL=[^\n]*")


def fetch(package: dict[str, Any]) -> None:
    """Write the files and the licence of a package, and the new hashes into its entry."""
    with tempfile.TemporaryDirectory() as scratch:
        wanted = f"{package['name']}@{package['version']}"
        command = ["npm", "pack", "--silent", "--ignore-scripts", wanted]
        packed = subprocess.run(command, cwd=scratch, check=True, capture_output=True, text=True)
        with tarfile.open(Path(scratch) / packed.stdout.split()[-1]) as archive:
            archive.extractall(scratch, filter="data")
        root = Path(scratch) / "package"
        for file in package["files"]:
            body = SOURCE_MAP.sub(b"", (root / file["from"]).read_bytes())
            (FOLDER / file["to"]).write_bytes(body)
            file["sha256"] = hashlib.sha256(body).hexdigest()
        (licence,) = root.glob("LICENSE*")
        (FOLDER / f"{package['name']}.LICENSE").write_bytes(licence.read_bytes())


def main() -> int:
    """Fetch all packages of the manifest; returns the exit code."""
    packages = json.loads(MANIFEST.read_text("utf-8"))
    for package in packages:
        fetch(package)
        print(f"{package['name']} {package['version']}")
    MANIFEST.write_text(json.dumps(packages, indent=2) + "\n", encoding="utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main())
