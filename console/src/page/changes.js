// The buttons that change something, each after a question.

// `change` has the action, its target and its other arguments. `question` gets the words "in the scope …", and may have to ask the cluster.
function changeButton(label, change, question) {
  // These are fixed now, so the change applies to what is on the screen, wherever the user goes before the confirmation.
  const { view } = app;
  const body = { scope: view.scope, ...change };
  const place = `in the scope ${view.scope}`;
  const onclick = async () => {
    try {
      const text = await question(place);
      if (view === app.view && (await ask(text, label))) await request("change", {}, { body });
    } catch (error) {
      await ask(`${label}, for ${idText(change.target)} ${place}: ${error.message}`, "Close", { cancel: false });
    }
    poll();
  };
  const name = change.action === "terminate" ? "button.danger" : "button";
  return session().may_change && el(name, { onclick, "data-change": JSON.stringify(body) }, label);
}
