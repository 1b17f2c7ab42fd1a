"""Builds the manual's site: build.py REPOSITORY FOLDER writes FOLDER/public.

The pages are written for GitHub, so Zensical gets an adapted copy of them.
"""

import re
import shutil
import subprocess
import sys
from pathlib import Path

from contents import llms_text, navigation, read_sections

SOURCE_URL = "https://github.com/holdfast-mq/holdfast/blob/main/"
CODE_OR_LINK = re.compile(r"```.*?```|`[^`]*`|\]\((?P<path>[^):#\s]+)(?P<anchor>#[^)\s]*)?\)", re.DOTALL)
LIST_ITEM = re.compile(r" *(-|\d\d?\.) ")  # a larger number is the end of a wrapped sentence
NOT_SEARCHED = "---\nsearch:\n  exclude: true\n---\n"
VENDOR_FILES = {
    "minisearch.js": "minisearch/dist/es/index.js",
    "minisearch.license.txt": "minisearch/LICENSE.txt",
    "stemmer.js": "stemmer/index.js",
    "stemmer.license.txt": "stemmer/license",
    "stopwords.js": "stopword/src/stopwords_eng.js",  # begins with its license
}


def link_to_sources(text: str, page: Path, root: Path) -> str:
    """Points links that leave the manual at the repository. Zensical checks the anchors of the others."""

    def replace(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        target = (page.parent / link["path"]).resolve()
        if not target.exists() or not target.is_relative_to(root):
            sys.exit(f"{page.relative_to(root)}: broken link to {link['path']}")
        if target.is_file() and target.is_relative_to(root / "docs"):
            return link[0]
        return f"]({SOURCE_URL}{target.relative_to(root).as_posix()}{link['anchor'] or ''})"

    return CODE_OR_LINK.sub(replace, text)


def adapt_lists(text: str) -> str:
    """Gives lists the form that Python-Markdown needs: content indented by four, and a blank line before each item."""
    lines = []
    indent = 0
    in_code = False
    for line in text.splitlines():
        item = None if in_code else LIST_ITEM.match(line)
        if item:
            lines.append("")
        if indent and line.startswith(" " * indent):
            line = "    " + line[indent:]
        elif line:
            indent = item.end() if item else 0
        if line.lstrip().startswith("```"):
            in_code = not in_code
        lines.append(line)
    return "\n".join(lines) + "\n"


def copy_theme(folder: Path) -> None:
    """Adds the style and the search. scripts/site installs the search's libraries into Python's environment."""
    assets = folder / "docs/assets"
    shutil.copytree(Path(__file__).with_name("overrides"), folder / "overrides", dirs_exist_ok=True)
    shutil.copytree(Path(__file__).with_name("assets"), assets)
    (assets / "vendor").mkdir()
    for name, source in VENDOR_FILES.items():
        shutil.copy(Path(sys.prefix, "node_modules", source), assets / "vendor" / name)


def build(root: Path, folder: Path) -> int:
    """Returns Zensical's exit code."""
    docs = root / "docs"
    copy = folder / "docs"
    if root.is_relative_to(folder):
        sys.exit("the site needs a folder of its own")
    if copy.exists():
        shutil.rmtree(copy)
    shutil.copytree(docs, copy, ignore=shutil.ignore_patterns("*.go", "go.mod", "go.sum"))
    copy_theme(folder)
    sections = read_sections(docs)
    listed = {Path(page.path) for pages in sections.values() for page in pages}
    texts = {page.relative_to(docs): link_to_sources(page.read_text(encoding="utf-8"), page, root) for page in docs.rglob("*.md")}
    for name, text in texts.items():
        header = "" if name in listed else NOT_SEARCHED
        (copy / name).write_text(header + adapt_lists(text), encoding="utf-8")
    settings = Path(__file__).with_name("config.yml").read_text(encoding="utf-8")
    (folder / "mkdocs.yml").write_text(settings + navigation(sections), encoding="utf-8")
    code = subprocess.call([sys.executable, "-m", "zensical", "build", "--clean", "--strict"], cwd=folder)
    if code != 0:
        return code
    for name, text in texts.items():  # llms.txt links to these
        (folder / "public" / name).write_text(text, encoding="utf-8")
    (folder / "public/llms.txt").write_text(llms_text(sections, settings), encoding="utf-8")
    return 0


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    sys.exit(build(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()))
