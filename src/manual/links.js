// The pages link to each other as files. This points those links to the pages' modules, and removes links to files that rustdoc lacks.
for (const link of document.currentScript.parentElement.querySelectorAll("a[href]:not(.tooltip), img")) {
  const target = link.getAttribute("href") ?? link.getAttribute("src");
  const page = target.match(/^([a-z-]+)\.md(#.*)?$/);
  if (page) link.href = `../${page[1].replaceAll("-", "_")}/index.html${page[2] ?? ""}`;
  else if (!/^(#|https?:)/.test(target)) link.replaceWith(...link.childNodes);
}
