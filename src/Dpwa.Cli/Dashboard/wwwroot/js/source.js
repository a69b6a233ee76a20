// The source of the data: the dashboard that serves this page.

async function get(address) {
  const answer = await fetch(address).catch(() => {
    throw new Error("The dashboard is not reachable.");
  });
  if (!answer.ok) throw new Error((await answer.text()).trim() || `The dashboard returned status ${answer.status}.`);
  return answer.json();
}

export const cluster = () => get("api/cluster");

export const history = (run, points) => get(`api/runs/${run}?points=${points}`);

/**
 * Receives updates while the page is visible. Hidden pages disconnect, because browsers limit the number of connections
 * to a server.
 */
export function live({ tick, gap, lost }) {
  let events, last = null, again;
  const listen = () => {
    clearTimeout(again);
    events?.close();
    if (document.hidden) return;
    events = new EventSource("api/live");
    events.onmessage = (message) => {
      const id = Number(message.lastEventId);
      // The dashboard has restarted, the connection was lost, or this page was too slow.
      const missed = last !== null && id !== last + 1 && id !== last;
      const known = id === last;
      last = id;
      if (missed) gap();
      if (!known) tick(JSON.parse(message.data));
    };
    events.onerror = () => {
      // Browsers reconnect after a lost connection, but not after a rejected one.
      const isRefused = events.readyState === EventSource.CLOSED;
      if (isRefused) again = setTimeout(listen, 5000);
      lost(isRefused);
    };
  };
  document.addEventListener("visibilitychange", listen);
  listen();
}
