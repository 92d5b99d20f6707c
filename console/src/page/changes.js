// The buttons that change something, each after a question.

// The changes that were confirmed and are not answered yet. Their buttons do nothing meanwhile, so that no job is run twice.
const pendingChanges = new Set();

async function sendChange(body) {
  const key = JSON.stringify(body);
  pendingChanges.add(key);
  paint();
  try {
    await request("change", {}, { body });
  } catch (error) {
    throw error.status ? error : new Error("the console has not answered, so the change may or may not have been made");
  } finally {
    pendingChanges.delete(key);
  }
}

// `change` has the action, its target and its other arguments. `question` gets the words "in the scope …", and may have to ask the cluster.
function changeButton(label, change, question) {
  // These are fixed now, so the change applies to what is on the screen, wherever the user goes before the confirmation.
  const { view } = app;
  const body = { scope: view.scope, ...change };
  const place = `in the scope ${view.scope}`;
  const onclick = async () => {
    try {
      const text = await question(place);
      if (view === app.view && (await ask(text, label))) await sendChange(body);
    } catch (error) {
      await ask(`${label}, for ${idText(change.target)} ${place}: ${error.message}`, "Close", { cancel: false });
    }
    poll();
  };
  const name = change.action === "terminate" ? "button.danger" : "button";
  const key = JSON.stringify(body);
  const attributes = pendingChanges.has(key) ? { "aria-disabled": "true" } : { onclick };
  return session().may_change && el(name, { ...attributes, "data-change": key }, label, pendingChanges.has(key) && "…");
}
