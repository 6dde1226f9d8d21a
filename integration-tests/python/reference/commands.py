"""The page of commands and flags."""

from collections.abc import Iterator, Mapping, Sequence

from reference.help_text import Command, Flag
from reference.markdown import code, code_list, prose, sentence, table, whole_page

# Headings of `stevedore load` whose flags many commands have. The page lists them once.
SHARED_HEADINGS = ("Server connection", "Without a server", "Logging")
# Commands whose flags others take too, in order to check or restore their configuration.
SERVERS = ("stevedore coordinator", "stevedore worker")
INTRODUCTION = """\
[Command line](../guide/cli.md) explains the shell, output formats and logins. Every command takes `--help` and the
flags for [logging](#logging). A flag overrides its environment variable."""


def render_page(commands: Mapping[str, Command]) -> str:
    load_flags = commands["stevedore load"].flags
    shared = {heading: [flag for flag in load_flags if flag.heading == heading] for heading in SHARED_HEADINGS}
    # Larger groups come first, because they may contain the smaller ones.
    groups = {name: commands[name].flags for name in SERVERS} | shared
    top_level = [commands[f"stevedore {name}"] for name in commands["stevedore"].subcommands]

    blocks = [INTRODUCTION]
    blocks.append(table(["Command", "Purpose"], [[link(each.name), sentence(each.summary)] for each in top_level]))
    for command in commands.values():
        if command.name != "stevedore":
            blocks += render_command(command, groups)
    blocks.append("## Shared flags")
    for heading, flags in shared.items():
        blocks += [f"### {heading}", flag_table(flags)]
    return whole_page("Commands and flags", "the `--help` of each command", blocks)


def render_command(command: Command, groups: Mapping[str, Sequence[Flag]]) -> Iterator[str]:
    yield f"{'#' * len(command.name.split())} {command.name}"
    yield sentence(command.summary)
    yield "\n".join(["```text", *command.usage, "```"])
    if command.examples:
        yield "\n".join(["```sh", *command.examples, "```"])

    own_flags = command.flags
    links = []
    for name, flags in groups.items():
        if name != command.name and set(flags) <= set(own_flags):
            own_flags = [flag for flag in own_flags if flag not in flags]
            if name != "Logging":
                links.append(link(name))
    for heading in dict.fromkeys(flag.heading for flag in own_flags):
        yield flag_table([flag for flag in own_flags if flag.heading == heading])
    if links:
        yield f"Shared flags: {', '.join(links)}."


def link(heading: str) -> str:
    return f"[{heading}](#{heading.lower().replace(' ', '-')})"


def flag_table(flags: Sequence[Flag]) -> str:
    rows = []
    for flag in flags:
        description = describe(flag)
        if flag.default:
            description += f" Default: {render_default(flag)}."
        if flag.variable:
            description += f" Variable: {code(flag.variable)}."
        rows.append([code_list([flag.syntax, *flag.aliases]), description])
    return table([flags[0].heading, "Description"], rows)


def describe(flag: Flag) -> str:
    """The description of a flag and of its values."""
    parts = [sentence(flag.description)]
    if any(description for _, description in flag.values):
        parts += [f"{code(value)}: {sentence(description)}" for value, description in flag.values]
    elif flag.values:
        parts.append(f"Values: {code_list(value for value, _ in flag.values)}.")
    return " ".join(parts).strip()


def render_default(flag: Flag) -> str:
    """A default is either a value or a description, such as "the available cores"."""
    is_description = " " in flag.default or flag.default in ("detected", "disabled")
    return prose(flag.default) if is_description else code(flag.default)
