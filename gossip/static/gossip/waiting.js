// This script runs on the page that is shown until a node has started. It polls that page, and
// reloads it when the node has something else to say.

const PAUSE = 3_000; // The polling interval, in milliseconds.

async function look(before) {
  // Browsers refuse to fetch a URL with a password in it, and the page's own URL may have one.
  const page = location.origin + location.pathname + location.search;
  const answer = await fetch(page, { cache: "no-store" }).catch(() => null);
  // Keep waiting after a network error or a proxy's error page, on which this script wouldn't run.
  const isWaiting = answer?.status === 503 && answer.headers.has("Retry-After");
  const text = isWaiting ? await answer.text().catch(() => before) : before;
  if (answer?.ok || text !== (before ?? text)) location.reload();
  else setTimeout(look, PAUSE, text);
}

document.getElementById("waiting").textContent = "Checking again every few seconds…";
look();
