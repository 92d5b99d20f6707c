// Asks for tokens. A token replaces the one in use only after the console has accepted it.

// Resolves to the reason why a token is refused, or to null.
async function tryToken(text, isForChanges) {
  // The program prints each token as part of a URL, which users may paste whole.
  const token = text.split("#token=").at(-1);
  try {
    const { may_change } = await request("scopes", {}, { token });
    if (isForChanges && !may_change) return "That token is only for reading.";
  } catch (error) {
    return error.needsToken ? "That token is wrong." : `The token could not be checked: ${error.message}.`;
  }
  sessionStorage.token = token;
  forgetAnswers();
  return null;
}

// Asks until a token is accepted or the question is closed. The question is skipped if the console accepts the token `given`.
async function askForToken(question, { given, isForChanges = false, cancel = true }) {
  app.tokenQuestions += 1;
  let token = given ?? (await ask(question, "Continue", { secret: true, cancel }));
  while (token != null) {
    const refusal = await tryToken(token, isForChanges);
    if (!refusal) break;
    token = await ask(`${refusal} ${question}`, "Continue", { secret: true, cancel });
  }
  app.tokenQuestions -= 1;
  poll();
}

function askForReadingToken(given) {
  const question = "This console needs its token. The program haulout prints a new one at each start.";
  return askForToken(question, { given, cancel: given != null });
}

function rights({ may_change, allows_changes }) {
  if (may_change) return el("span.soft", "changes allowed");
  if (!allows_changes) return el("span.soft", "read-only");
  const onclick = () => askForToken("Changes need the token that the console has printed.", { isForChanges: true });
  return el("button", { onclick }, "Unlock");
}
