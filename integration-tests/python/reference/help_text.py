"""Runs `--help` for every command, and parses its output."""

import os
import re
import subprocess
from dataclasses import dataclass, field

from stevedore_server import binary

HEADING = re.compile(r"^(\w[\w -]*):$", re.MULTILINE)
# An entry is indented by at most six spaces, and its further lines by more.
ENTRY_START = re.compile(r"^ {2,6}(?=\S)", re.MULTILINE)
ANNOTATION = re.compile(r"\[(env|default|possible values|aliases): ([^\]]*)\]")
DESCRIBED_VALUE = re.compile(r"^ +- ([\w-]+): +(.*)$", re.MULTILINE)


@dataclass(frozen=True)
class Flag:
    """A flag or positional argument. Equal flags of two commands compare equal, under whichever heading they are."""

    syntax: str
    description: str
    default: str
    variable: str
    aliases: tuple[str, ...]
    # Each value, and its description if it has one.
    values: tuple[tuple[str, str], ...]
    heading: str = field(compare=False)

    @property
    def name(self) -> str:
        long_name = re.search(r"--[\w-]+", self.syntax)
        return long_name[0] if long_name else self.syntax


@dataclass
class Command:
    name: str
    summary: str
    examples: list[str]
    usage: list[str]
    flags: list[Flag] = field(default_factory=list)
    subcommands: list[str] = field(default_factory=list)


def read_commands(name: str = "stevedore") -> dict[str, Command]:
    """A command and all commands below it, by their full names."""
    # The help shows the current values of these variables.
    environment = {key: value for key, value in os.environ.items() if not key.startswith("STEVEDORE_")}
    arguments = [*name.split(), "--help"]
    text = subprocess.check_output(arguments, executable=binary(), env=environment | {"NO_COLOR": "1"}, text=True)
    commands = {name: parse_help(name, text)}
    for subcommand in commands[name].subcommands:
        commands |= read_commands(f"{name} {subcommand}")
    return commands


def parse_help(name: str, text: str) -> Command:
    introduction, rest = text.split("\nUsage: ")
    summary, _, examples = introduction.partition("\nExamples:\n")
    usage, *sections = HEADING.split(rest)
    command = Command(name, " ".join(summary.split()), stripped_lines(examples), stripped_lines(usage))
    for heading, body in zip(sections[::2], sections[1::2], strict=True):
        unparsed, *entries = ENTRY_START.split(body)
        if unparsed.strip() or not entries:
            raise ValueError(f"the reference generator cannot read '{heading}' in the help of {name}")
        for entry in entries:
            if entry[0] in "-<[":
                command.flags.append(parse_flag(entry, heading))
            else:
                command.subcommands.append(entry.split()[0])
    command.flags = [flag for flag in command.flags if flag.name not in ("--help", "--version")]
    command.subcommands = [subcommand for subcommand in command.subcommands if subcommand != "help"]
    return command


def parse_flag(entry: str, heading: str) -> Flag:
    syntax, text = re.split(r"\n| {2}", entry, maxsplit=1)
    annotations = dict(ANNOTATION.findall(text))
    description, _, described_values = ANNOTATION.sub("", text).partition("Possible values:")
    plain_values = [(value, "") for value in split_list(annotations.get("possible values", ""))]
    return Flag(
        syntax=syntax,
        description=" ".join(description.split()),
        default=annotations.get("default", ""),
        variable=annotations.get("env", "").removesuffix("="),
        aliases=tuple(split_list(annotations.get("aliases", ""))),
        values=tuple(DESCRIBED_VALUE.findall(described_values) or plain_values),
        heading=heading,
    )


def split_list(text: str) -> list[str]:
    return text.split(", ") if text else []


def stripped_lines(text: str) -> list[str]:
    return [line.strip() for line in text.splitlines() if line.strip()]
