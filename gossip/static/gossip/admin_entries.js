// Make "No, go back" follow its link. Django's script would go back in the history instead, which
// after a conflict leads to the same confirmation.
document.addEventListener("click", (event) => {
  if (event.target.matches(".delete-entries .cancel-link")) event.stopPropagation();
}, { capture: true });

document.addEventListener("DOMContentLoaded", () => {
  // After Back, a browser restores checkboxes by their position, where other keys may be now.
  document.getElementById("changelist-form")?.setAttribute("autocomplete", "off");

  // Let the browser ask before the user leaves an entry's form with unsaved changes.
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
