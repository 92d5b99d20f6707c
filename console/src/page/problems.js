// What needs attention in all scopes, and the notice that the page has lost the console or a scope.

const problemCount = (found) => (found ? found.problems.length + found.lost_scopes.length : 0);

function attention({ answer: found, error }, scopes) {
  if (!found || error?.status) return el("section", el("p.soft", error ? `The problems are not available: ${error.message}` : "Looking for problems…"));
  const label = (scope) => scopes.length > 1 && [el("a", { href: href("", { scope }) }, scope), ": "];
  const lost = ({ scope, error }) => el("li", el("span", label(scope), error));
  const problem = ({ scope, other_scopes, text, child, since, is_effect }) => {
    const sentence = child && text.startsWith(child) ? [childLink(child, scope), text.slice(child.length)] : text;
    const others = other_scopes.length > 0 && ` (also in ${other_scopes.join(", ")})`;
    return el(is_effect ? "li.effect" : "li", el("span", label(scope), sentence, others), since && el("small", `since ${moment(since)}`));
  };
  const incident = ({ scope, child, text, at }) =>
    el("li", el("span", child && [label(scope), childLink(child, scope), " "], text), el("small", moment(at)));

  const calm = el("p", el("b", "Nothing needs attention"), scopes.length > 1 ? ` in any of the ${scopes.length} scopes.` : ".");
  const items = el("ul", found.lost_scopes.map(lost), found.problems.map(problem));
  const more = found.more_incidents > 0 && el("p.soft", `The timeline has ${number(found.more_incidents)} more.`);
  return [
    problemCount(found) ? el("section.attention", el("h2", "Needs attention"), items) : !error && el("section.calm", calm),
    found.notices.length > 0 && el("section.notices", el("h2", "Notices"), el("ul", found.notices.map(problem))),
    found.incidents.length > 0 && el("section.incidents", el("h2", "In the last 15 minutes"), el("ul", found.incidents.map(incident)), more),
  ];
}

// Returns the heading and the reason of the notice, or null. The arguments are results of `Answers.of`.
function loss(scope, ofConsole, ofScope) {
  const isUnanswered = ({ error }) => error && !error.status;
  if (ofConsole.isSlow || isUnanswered(ofConsole)) return ["The console is lost", "it does not answer, so nothing is known about the cluster"];
  if (ofConsole.error) return ["The console refuses this page", ofConsole.error.message];
  const failed = ofScope.find(({ error }) => error?.status >= 500);
  if (failed) return [`The scope ${scope} is lost`, failed.error.message];
  const refused = ofScope.find(({ error }) => error);
  if (refused) return ["This page is not available", refused.error.message];
  return ofScope.some(({ isSlow }) => isSlow) ? [`The scope ${scope} is lost`, "its members are not answering"] : null;
}
