"""The tables of configuration keys. Names and types come from the files' structs, and the rest from the flags."""

from collections.abc import Mapping

from reference.commands import describe, render_default
from reference.help_text import Command, Flag
from reference.markdown import code, replace_sections, table, written_text
from reference.rust_source import match_rows, read_block

SOURCE = "cli/src/config.rs"
FILE_STRUCTS = {"coordinator": "CoordinatorFile", "worker": "WorkerFile"}
IRREGULAR_FLAGS = {
    "coordinators": "--coordinator",
    "issuer.roles": "--issuer-role",
    "issuer.url": "--issuer",
    "warehouse_options": "--warehouse-option",
}
TOML_TYPES = {
    "AuditFile": "string",
    "BTreeMap": "table",
    "PathBuf": "string",
    "String": "string",
    "Vec": "array",
    "bool": "boolean",
    "i64": "integer",
    "u32": "integer",
    "u64": "integer",
    "usize": "integer",
}


def update_page(page: str, commands: Mapping[str, Command]) -> str:
    sections = {}
    for server, struct in FILE_STRUCTS.items():
        flags = {flag.name: flag for flag in commands[f"stevedore {server}"].flags}
        rows = []
        for key, toml_type in read_keys(struct).items():
            if flag := flags.get(flag_name(key)):
                rows.append(render_row(key, toml_type, flag))
            elif f"| {code(key)} |" not in written_text(page):
                # The default of such a key is not part of its declaration.
                raise ValueError(f"the key {key} has no flag, so configuration.md needs a written row for it")
        sections[f"{server} keys"] = table(["Key", "Type", "Default", "Description"], rows)
    return replace_sections(page, sections, f"Change {SOURCE} or the help of the flags")


def read_keys(struct: str) -> dict[str, str]:
    """The TOML type of each key. The keys of a section are named like `tls.cert`."""
    block = read_block(SOURCE, f"struct {struct} {{")
    keys = {}
    previous_end = 0
    for row in match_rows(r"pub(?:\(crate\))? (\w+): (?:Option<)?(?:\w+::)*(\w+)[^\n]*,", block):
        name, rust_type = row.groups()
        if "size::deserialize" in block[previous_end : row.start()]:
            keys[name] = "size"
        elif rust_type in TOML_TYPES:
            keys[name] = TOML_TYPES[rust_type]
        else:
            keys |= {f"{name}.{key}": toml_type for key, toml_type in read_keys(rust_type).items()}
        previous_end = row.end()
    return keys


def flag_name(key: str) -> str:
    return IRREGULAR_FLAGS.get(key, "--" + key.replace(".", "-").replace("_", "-"))


def render_row(key: str, toml_type: str, flag: Flag) -> list[str]:
    description = describe(flag)
    if key in IRREGULAR_FLAGS:
        description += f" Flag: {code(flag.name)}."
    if flag.variable != "STEVEDORE_" + key.replace(".", "_").upper():
        description += f" Variable: {code(flag.variable) or 'none'}."
    return [code(key), toml_type, render_default(flag), description]
