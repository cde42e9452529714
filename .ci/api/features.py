"""Prints the features that the tests enable in our libraries, whose items are API too.

Reads `cargo metadata` on standard input.
"""

import json
import sys

packages = json.load(sys.stdin)["packages"]
libraries = {package["name"] for package in packages if package["publish"] != []}
features = {
    f"{dependency['name']}/{feature}"
    for package in packages
    for dependency in package["dependencies"]
    if dependency["kind"] == "dev" and dependency["name"] in libraries
    for feature in dependency["features"]
}
print(",".join(sorted(features)))
