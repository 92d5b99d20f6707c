// Requests to the console's routes, and the answers that the page keeps.

const TIMEOUT_MS = 30_000;
// A request that takes longer means that the cluster or the console is not answering.
const SLOW_MS = 3500;

const queryOf = (parameters) => new URLSearchParams(Object.entries(parameters).filter(([, value]) => value));

// Rejects with an error whose `status` is that of the console's answer. The error has no status if the console has not answered.
// `needsToken` says that the token is missing or wrong.
async function request(path, parameters = {}, { body, signal, token = sessionStorage.token } = {}) {
  const headers = { "content-type": "application/json", "x-haulout-page": "1" };
  if (/^[!-~]+$/.test(token ?? "")) headers["x-haulout-token"] = token;
  const signals = [AbortSignal.timeout(TIMEOUT_MS), signal].filter(Boolean);
  const options = { method: body ? "POST" : "GET", headers, body: body && JSON.stringify(body), signal: AbortSignal.any(signals) };
  const url = `${location.origin}${location.pathname.replace(/\/+$/, "")}/api/${path}?${queryOf(parameters)}`;
  const response = await fetch(url, options).catch(() => null);
  const answer = await response?.json().catch(() => null);
  if (response?.ok && answer) return answer;
  if (answer?.error) throw Object.assign(new Error(answer.error), { status: response.status, needsToken: Boolean(answer.token_header) });
  throw new Error("the console does not answer");
}

// The answers about one subject, such as a scope or an address. Each subject has its own, so a late answer can't appear under another.
class Answers {
  #parts = {};
  #abandoned = new AbortController();

  // Returns the last `answer` of a route, the `error` if the last request has failed, and whether the current request is slow.
  of(path) {
    const { answer, error, askedAt } = this.#parts[path] ?? {};
    return { answer, error, isSlow: askedAt != null && performance.now() - askedAt > SLOW_MS };
  }

  // Asks a route again, unless a request is under way. Resolves when the request has ended.
  load(path, parameters) {
    const part = (this.#parts[path] ??= {});
    part.pending ??= this.#ask(part, path, parameters);
    return part.pending;
  }

  async #ask(part, path, parameters) {
    part.askedAt = performance.now();
    try {
      part.answer = await request(path, parameters, { signal: this.#abandoned.signal });
      part.error = null;
    } catch (error) {
      part.error = error;
    }
    part.askedAt = null;
    part.pending = null;
  }

  // Frees the connections, of which a browser has few.
  abandon() {
    this.#abandoned.abort();
  }
}
