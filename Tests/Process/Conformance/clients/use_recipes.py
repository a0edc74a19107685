"""Runs the Python blocks of the recipes page in one scope, as `python -m asyncio` does."""

import ast
import asyncio
import pathlib
import re
import sys

page = pathlib.Path(__file__).parents[4] / "docs/develop/recipes.md"
blocks = re.findall(r"^```python\n(.*?)^```$", page.read_text(), re.MULTILINE | re.DOTALL)
assert len(blocks) > 1
source = "".join(blocks).replace("2379", sys.argv[1])
asyncio.run(eval(compile(source, page.name, "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT), {}))
print("all done")
