# Zensical's settings. build.py adds the navigation, from docs/README.md.
# There is no repo_url and no web font, because either makes browsers ask another host.
site_name: Holdfast
site_description: Keep, understand and replay the messages that a consumer could not process
site_url: https://holdfast-mq.github.io/holdfast/
site_dir: public
extra_css: [assets/style.css]
extra_javascript:
  - {path: assets/search-dialog.js, type: module}
theme:
  custom_dir: overrides
  font: false
  features: [navigation.footer, content.code.copy]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: lucide/sun, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: lucide/moon, name: Switch to light mode}
extra:
  social:
    - {icon: fontawesome/brands/github, link: "https://github.com/holdfast-mq/holdfast", name: The source code}
validation:
  invalid_links: true
  invalid_link_anchors: true
markdown_extensions:
  - tables
  - pymdownx.escapeall
  - pymdownx.highlight
  - pymdownx.superfences
  - pymdownx.tasklist
  - toc:
      permalink: true
      slugify: {object: pymdownx.slugs.slugify, kwds: {case: lower}} # the same anchors as on GitHub
