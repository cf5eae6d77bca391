// This script runs on the page that is shown until a node has started. It polls the readiness
// endpoint, and reloads to show the status page when the node is ready.

const PAUSE = 3_000; // The polling interval, in milliseconds.

async function look() {
  // Browsers refuse to fetch a URL with a password in it, and the page's own URL may have one.
  const ready = location.origin + location.pathname.replace(/\/?$/, "/readyz");
  // Treat a network error as meaning that the node isn't ready.
  const answer = await fetch(ready, { cache: "no-store" }).catch(() => null);
  if (answer?.ok) location.reload(); else setTimeout(look, PAUSE);
}

document.getElementById("waiting").textContent = "Checking again every few seconds…";
look();
