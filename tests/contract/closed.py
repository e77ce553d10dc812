"""A closed copy of schemas/, which rejects what the files do not describe, and notes which of its fields it has seen.

The files allow unknown fields, events and values. In the copy, an object has only its `properties`, the `examples` of a string are its
only values, and the branch for later events is gone. An object without `properties` stays open: it has a user's value.

If an open branch would also accept the lines of a sibling, its `propertyNames` exclude a field of that sibling.
"""

import json
from urllib.parse import quote, unquote

from jsonschema import Draft202012Validator, validators
from referencing import Registry
from referencing.jsonschema import DRAFT202012

LATER = "an event of a later release"


def objects(value, place):
    """Yields each object in a JSON value, with its URI."""
    if isinstance(value, dict):
        yield place, value
    children = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else []
    for key, child in children:
        yield from objects(child, f"{place}/{quote(str(key).replace('/', '~1'), safe='${}')}")


def without_duplicates(pairs):
    names = [name for name, _ in pairs]
    assert len(set(names)) == len(names), f"an object has a key twice: {names}"
    return dict(pairs)


def is_typed(field):
    """A field for a user's value has no type, because generators of clients mishandle a list of all types."""
    return bool(field.keys() & {"type", "$ref", "anyOf"}) or field["description"].startswith("Any JSON")


class Schemas:
    def __init__(self, directory):
        paths = sorted(directory.glob("*.json"))
        self.files = {path.name: json.loads(path.read_text(), object_pairs_hook=without_duplicates) for path in paths}
        self.faults = []
        self.places, self.fields, self.observed, self.closed = {}, set(), set(), set()
        self.enumerated = {"event"}  # the names of the fields with a fixed set of values
        for name, file in self.files.items():
            for place, part in objects(file, f"{name}#"):
                self.places[id(part)] = place
                if part.get("$ref", "").startswith("#"):
                    part["$ref"] = name + part["$ref"]
                elif "$ref" in part and "openapi" in file:
                    self.faults.append(f"{place}: a node serves this file alone, so it cannot refer to another")
        registry = Registry().with_resources((name, DRAFT202012.create_resource(file)) for name, file in self.files.items())
        # The standard takes 1.0 for an integer, which would hide a change to a float.
        types = Draft202012Validator.TYPE_CHECKER.redefine("integer", lambda _, value: type(value) is int)
        self.validator = validators.extend(Draft202012Validator, type_checker=types)({}, registry=registry)

    def target(self, part):
        """Returns the object that `part` refers to, or else `part`."""
        if "$ref" not in part:
            return part
        name, _, pointer = part["$ref"].partition("#")
        part = self.files[name]
        for key in pointer.split("/")[1:]:
            part = part[int(key) if isinstance(part, list) else unquote(key).replace("~1", "/")]
        return part

    def parts(self, schema):
        """Returns `schema`, and the schemas that it extends."""
        bases = schema.get("allOf", []) + ([self.target(schema)] if "$ref" in schema else [])
        return [schema] + [part for base in bases for part in self.parts(base)]

    def branches(self, schema):
        choices = [choice for part in self.parts(schema) for choice in part.get("anyOf", [])]
        return [branch for choice in choices for branch in self.branches(choice)] or [schema]

    def events(self, branch):
        """Returns the values of `event` that a branch describes. None stands for a line without that field."""
        for part in self.parts(branch):
            if event := part.get("properties", {}).get("event"):
                names = set(event.get("enum") or event.get("examples") or [event["const"]])
                return names if any("event" in one.get("required", []) for one in self.parts(branch)) else names | {None}
        return {None}

    def close(self, schema, name=None):
        """Closes the schema of the field `name`, or of a whole line or body."""
        parts = self.parts(schema)
        if any("properties" in part for part in parts):
            schema["unevaluatedProperties"] = False
        for part in parts:
            if (id(part), name) in self.closed:
                continue
            self.closed.add((id(part), name))
            if "examples" in part:
                part["enum"] = part["examples"] + [None]
            if "enum" in part or "const" in part:
                self.enumerated.add(name)
            self.remove_later(part)
            for child in [*part.get("anyOf", []), *part.get("prefixItems", []), part.get("items"), part.get("additionalProperties")]:
                if child is False:
                    self.faults.append(f"{self.places[id(part)]}: must allow the fields of later releases")
                elif isinstance(child, dict):
                    self.close(child, name)
            for key, field in part.get("properties", {}).items():
                self.fields.add(self.places[id(field)])
                if key != "event" and not (field.get("description") and is_typed(field)):
                    self.faults.append(f"{self.places[id(field)]}: needs a type and a description")
                self.close(field, key)

    def remove_later(self, part):
        if part.get("anyOf", [{}])[-1].get("title") == LATER:
            listed = set(part["anyOf"].pop()["properties"]["event"]["not"]["enum"])
            known = {event for branch in self.branches(part) for event in self.events(branch)} - {None}
            if listed != known:
                self.faults.append(f"{self.places[id(part)]}: the last branch must exclude exactly {json.dumps(sorted(known))}")

    def errors(self, schema, value):
        return list(self.validator.evolve(schema=schema).iter_errors(value))

    def validate(self, schema, value):
        """Returns the differences between `value` and the closest branch of `schema`."""
        branches = self.branches(schema)
        if len(branches) > 1:
            event = value.get("event") if isinstance(value, dict) else None
            branches = [branch for branch in branches if event in self.events(branch)]
            if not branches:
                return [f"the event {event!r} is not described"]
        keys = set(value) if isinstance(value, dict) else set()
        branches.sort(key=lambda branch: len(keys.difference(*(part.get("properties", {}) for part in self.parts(branch)))))
        for branch in branches:
            if not self.errors(branch, value):
                self.observe(branch, value)
                return []
        errors = [cause for error in self.errors(branches[0], value) for cause in error.context or [error]]
        # A wrong field makes the validator call all fields of its object unexpected, so the deepest error is the cause.
        errors.sort(key=lambda error: (-len(error.absolute_path), error.validator == "unevaluatedProperties"))
        deepest = [error for error in errors if len(error.absolute_path) == len(errors[0].absolute_path)]
        return [f"{self.places[id(self.target(branches[0]))]}: {error.json_path}: {error.message[:300]}" for error in deepest]

    def observe(self, schema, value):
        if not isinstance(value, (dict, list)):
            return
        for part in self.parts(schema):
            for choice in part.get("anyOf", []):
                if not self.errors(choice, value):
                    self.observe(choice, value)
            rest = part.get("items" if isinstance(value, list) else "additionalProperties")
            for key, child in enumerate(value) if isinstance(value, list) else value.items():
                field = part.get("properties", {}).get(key, rest)
                if isinstance(field, dict):
                    self.observed.add(self.places[id(field)])
                    self.observe(field, child)

    def shape(self, value, name=None):
        """Returns a key that is equal for values with the same verdict. Removes the repeated shapes from long arrays."""
        if isinstance(value, dict):
            return tuple((key, self.shape(child, key)) for key, child in value.items())
        if isinstance(value, list):
            distinct = {self.shape(child, name): child for child in value}
            if len(value) > 4:
                value[:] = distinct.values()
            return frozenset(distinct)
        return value if name in self.enumerated and isinstance(value, (str, bool)) else type(value)
