// Makes the copy buttons work. Each one copies the text of the element before it.

const CONFIRMATION_MS = 2000;

const confirmation = Object.assign(document.createElement("p"), { id: "copied", role: "status" });
document.body.append(confirmation);
let timer = 0;

/**
 * Copies through the selection, because a page on plain HTTP has no `navigator.clipboard`. If the
 * browser declines, the text stays selected.
 * @param {Element} source
 */
function copy(source) {
  getSelection()?.selectAllChildren(source);
  const isCopied = document.execCommand("copy");
  if (isCopied) getSelection()?.removeAllRanges();
  confirmation.textContent = isCopied ? "Copied" : "Copy the selected text";
  clearTimeout(timer);
  timer = setTimeout(() => confirmation.replaceChildren(), CONFIRMATION_MS);
}

document.addEventListener("click", ({ target }) => {
  const source = target instanceof Element && target.closest(".copy")?.previousElementSibling;
  if (source) copy(source);
});
