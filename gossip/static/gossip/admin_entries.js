// Let the browser ask before the user leaves an entry's form with unsaved changes.
document.addEventListener("DOMContentLoaded", () => {
  const form = document.getElementById("entryrow_form");
  if (!form) return;
  const contents = () => String(new URLSearchParams(new FormData(form)));
  // A form that is shown again with errors already contains unsaved text.
  const saved = form.querySelector("[data-unsaved]") ? null : contents();
  let submitting = false;
  form.addEventListener("submit", () => (submitting = true));
  form.addEventListener("input", () => (submitting = false));
  window.addEventListener("pageshow", () => (submitting = false));
  window.addEventListener("beforeunload", (event) => {
    if (!submitting && contents() !== saved) event.preventDefault();
  });
});
