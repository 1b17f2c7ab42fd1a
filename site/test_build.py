"""Builds small manuals with the real generator."""

import json
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path


class BuildTest(unittest.TestCase):
    def build(self, text):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.root / "docs/runbooks").mkdir(parents=True)
        (self.root / "main.go").touch()
        (self.root / "docs/README.md").write_text(
            "# Index\n\n| Start | |\n|---|---|\n| [A](a.md) | a note |\n\n| broker | tested on |\n|---|---|\n| [B](record.md) | a server |\n"
        )
        (self.root / "docs/record.md").write_text("# A record\n\n## Figures\n\nMany.\n")
        (self.root / "docs/moved.md").write_text("This page has moved to [A](a.md).\n")
        (self.root / "docs/runbooks/index.md").write_text("# Runbooks\n\n## It's `serve --check`\n")
        (self.root / "docs/a.md").write_text("# A\n\n" + text)
        command = [sys.executable, "-B", Path(__file__).with_name("build.py"), self.root, self.root / "out"]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def test_a_broken_link_fails_the_build(self):
        for target in ["gone.md", "gone.png", "../gone.go", "#gone", "runbooks/index.md#gone"]:
            with self.subTest(target):
                result = self.build(f"[link]({target})")
                self.assertNotEqual(result.returncode, 0)
                self.assertRegex(result.stdout + result.stderr, "broken link to .*gone|anchor does not exist")

    def test_a_page_reads_as_on_github(self):
        result = self.build(
            "[a](../main.go) [b](runbooks/index.md#its-serve---check) `f[T](x)`\n\n"
            "1. Run:\n\n   ```\n   holdfast doctor\n   ```\n2. Read.\n"
        )
        self.assertEqual(result.returncode, 0, result.stderr)
        page = (self.root / "out/public/a/index.html").read_text(encoding="utf-8")
        self.assertIn("/blob/main/main.go", page)
        self.assertIn("f[T](x)", page)
        steps = page.split("<ol>")[1].split("</ol>")[0]
        self.assertEqual(steps.count("<li>"), 2)
        self.assertIn("<pre>", steps)

    def test_records_and_pointers_are_built_but_not_offered(self) -> None:
        self.build("Text.")
        public = self.root / "out/public"
        items = json.loads((public / "search.json").read_text(encoding="utf-8"))["items"]
        self.assertEqual({item["location"].split("#")[0] for item in items}, {"a/", "runbooks/"})
        for name in ["record/", "moved/"]:
            self.assertTrue((public / name / "index.html").is_file())
            self.assertNotIn(name, (public / "a/index.html").read_text(encoding="utf-8"))

    def test_llms_txt_links_to_the_pages_as_markdown(self) -> None:
        self.build("[a](../main.go) [b](record.md)")
        public = self.root / "out/public"
        text = (public / "llms.txt").read_text(encoding="utf-8")
        site = "https://holdfast-mq.github.io/holdfast/"
        self.assertRegex(text, r"\A# Holdfast\n\n> .+\n\n## Start\n")
        links = [line for line in text.splitlines() if line.startswith("-")]
        self.assertEqual(links, [f"- [A]({site}a.md): a note", f"- [Runbooks]({site}runbooks/index.md)"])
        for name in ["a.md", "runbooks/index.md", "record.md"]:
            self.assertRegex((public / name).read_text(encoding="utf-8"), r"\A# ")
        self.assertIn("/blob/main/main.go", (public / "a.md").read_text(encoding="utf-8"))

    def test_the_search_answers_a_question(self):
        self.build("")
        assets = self.root / "out/public/assets"
        (assets / "package.json").write_text('{"type": "module"}')
        script = """
            import { createSearch } from "./search-index.js";
            const search = createSearch([
                { location: "dev/why/", page: "Why", title: "Retries", text: "A retry has a delay." },
                { location: "policy/", page: "Policy", title: "Retries", text: "It is easy. A retry has a delay." },
                { location: "install/", page: "Install", title: "Packages", text: "How do I get the package?" },
            ]);
            for (const hit of search("How do I tweak the delays of retrying?")) console.log(hit.location, hit.excerpt);
        """
        found = subprocess.check_output(["node", "--input-type=module", "-e", script], cwd=assets, text=True)
        self.assertEqual(found, "policy/ A retry has a delay.\ndev/why/ A retry has a delay.\n")
