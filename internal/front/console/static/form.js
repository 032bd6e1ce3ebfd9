// This script keeps the form of an order and what is shown beside it in step.
"use strict";

let isEditedWhileBusy = false;

// The preview and the dry run describe the form as it was. The next preview removes the mark.
function hideOldAnswers() {
  preview?.abort();
  byID("preview").setAttribute("data-stale", "");
  byID("dry-run").replaceChildren();
}

/**
 * The console remembers each form that it previews. With its key in the address, Back and Reload bring it back.
 * @param {HTMLFormElement} form
 */
function putDraftIntoAddress(form) {
  const address = new URL(location.href);
  const key = readForm(form).get("draft") ?? "";
  if (address.searchParams.get("draft") === key) return;
  address.searchParams.set("draft", key);
  history.replaceState(null, "", address);
}

document.addEventListener("input", ({ target }) => {
  const form = target instanceof Element && !target.closest("#guard") ? target.closest("form[data-preview]") : null;
  if (!(form instanceof HTMLFormElement)) return;
  isEditedWhileBusy = form.ariaBusy === "true";
  hideOldAnswers();
  putDraftIntoAddress(form);
});

// A busy form gets no preview, and the answer that ends the wait is for the form as it was sent.
new MutationObserver(() => {
  const form = document.querySelector("form[data-preview]");
  if (!(form instanceof HTMLFormElement) || !isEditedWhileBusy || form.ariaBusy === "true") return;
  isEditedWhileBusy = false;
  hideOldAnswers();
  previewOrder(form);
}).observe(document, { subtree: true, attributeFilter: ["aria-busy"] });
