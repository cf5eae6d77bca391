// The page while no node runs yet: asks again, and shows the status page once a node is ready.

const PAUSE = 3_000; // ms

async function look() {
  // Browsers refuse to fetch a URL with a password in it, and the page's own URL may have one.
  const ready = location.origin + location.pathname.replace(/\/?$/, "/readyz");
  // No answer at all counts as not ready.
  const answer = await fetch(ready, { cache: "no-store" }).catch(() => null);
  if (answer?.ok) location.reload(); else setTimeout(look, PAUSE);
}

document.getElementById("waiting").textContent = "Checking again every few seconds…";
look();
