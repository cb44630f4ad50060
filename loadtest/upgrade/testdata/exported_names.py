"""Prints the exported names of the Python SDK, with their members and parameters, as a JSON object.

usage: exported_names.py SDK_FOLDER PACKAGES_FOLDER
"""

import importlib
import inspect
import json
import re
import sys

names: dict[str, str] = {}


def add_function(path, function):
    names[path] = "a coroutine" if inspect.iscoroutinefunction(function) else "a function"
    parameters = inspect.signature(function).parameters.values()
    required = [p.name for p in parameters if p.default is p.empty and p.kind not in (p.VAR_POSITIONAL, p.VAR_KEYWORD)]
    names[f"{path}()"] = f"a call that requires {required}"
    for i, p in enumerate(parameters):
        names[f"{path}({p.name})"] = "a keyword" if p.kind in (p.KEYWORD_ONLY, p.VAR_KEYWORD) else f"parameter {i}"


def add_class(path, value):
    names[path] = "a class"
    for i, field in enumerate(getattr(value, "_fields", ())):
        names[f"{path}[{i}]"] = field
    for base in value.__mro__:
        if issubclass(base, Exception):
            names[f"{path} as {base.__name__}"] = "an exception"
        if base.__module__.startswith("varve.") and not base.__module__.startswith("varve.v1"):
            attributes = re.findall(r"\bself\.(\w+)", inspect.getsource(base))
            for member in {*vars(base), *inspect.get_annotations(base), *attributes}:
                if re.fullmatch(r"[^_].*|__a?(enter|exit|iter|next)__", member):
                    add(f"{path}.{member}", getattr(value, member, None))


def add(path, value):
    if inspect.isclass(value):
        add_class(path, value)
    elif inspect.isfunction(value):
        add_function(path, value)
    else:
        names[path] = "a value"


sys.dont_write_bytecode = True
sys.path[:0] = sys.argv[1:]
for module in map(importlib.import_module, ["varve", "varve.aio"]):
    for name in module.__all__:
        add(f"{module.__name__}.{name}", getattr(module, name))
print(json.dumps(names))
