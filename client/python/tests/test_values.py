"""Records go back to the node as they came."""

import copy
import dataclasses
import enum
import pickle

from hostd import typed


@dataclasses.dataclass(frozen=True)
class Change:
    bio: str | typed.Absent | None = typed.ABSENT


def test_null_differs_from_absent_in_a_nullable_field() -> None:
    for json, change in [({}, Change()), ({"bio": None}, Change(None)), ({"bio": "absent"}, Change("absent"))]:
        assert typed.encode(change) == json
        assert typed.decode(Change, json) == change


class Color(enum.StrEnum):
    RED = "red"


@dataclasses.dataclass(frozen=True)
class Plain(typed.Variant, name="plain"):
    value: Color


@dataclasses.dataclass(frozen=True)
class Mixed(typed.Variant, name="mixed"):
    value: dict[Color, int]


def test_an_unknown_variant_goes_back_as_it_came() -> None:
    json = [{"plain": "RED"}, {"plain": {"rgb": [1]}}, {"mixed": [[{"gray": 1}, 2]]}, "none", {"foil": None}]
    paints = typed.decode(list[Plain | Mixed], json)
    assert paints[0].value.value == "RED"
    assert paints[0].value not in list(Color)
    assert paints[1].value.name == "rgb"
    assert paints[4] == typed.UnknownVariant("foil", {"foil": None})
    for same in [paints, copy.deepcopy(paints), pickle.loads(pickle.dumps(paints))]:
        assert typed.encode(same, list[Plain | Mixed]) == json
