// Add the accessible names and roles that Django's forms omit. Django's own scripts create these
// elements on the "load" event. This script is deferred, so its listener runs after theirs.
window.addEventListener("load", () => {
  for (const icon of document.querySelectorAll(".search-label-icon")) icon.setAttribute("role", "img");
  for (const input of document.querySelectorAll(".datetime input")) {
    input.setAttribute("aria-label", input.previousSibling.textContent.trim());
  }
});
