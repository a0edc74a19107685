// Questions that stand in front of everything else.
import { h, put } from "./dom.js";

/**
 * Asks, does, and stays open with the reason if that fails.
 *
 * @param {{title: string, text?: (string|Node)[], fields?: Node[], action: string, isDangerous?: boolean,
 *   isRequired?: boolean}} question
 * @param {(form: FormData) => Promise<void>} act
 * @returns {Promise<boolean>} whether it was done.
 */
export function ask({ title, text = [], fields = [], action, isDangerous = false, isRequired = false }, act) {
  const before = document.activeElement;
  return new Promise((resolve) => {
    const failure = h("p", { class: "failure", role: "alert", hidden: true });
    const button = h("button", { class: isDangerous ? "danger" : "primary", type: "submit" }, action);
    const finish = (isDone) => {
      dialog.close();
      dialog.remove();
      before?.focus?.();
      resolve(isDone);
    };
    const submit = async (event) => {
      event.preventDefault();
      button.disabled = true;
      failure.hidden = true;
      try {
        await act(new FormData(form));
        finish(true);
      } catch (error) {
        put(failure, error.message);
        failure.hidden = false;
        button.disabled = false;
        button.focus();
      }
    };
    const form = h("form", { method: "dialog", onsubmit: submit },
      h("h2", { id: "question" }, title),
      text.map((line) => h("p", {}, line)), fields, failure,
      h("div", { class: "buttons" },
        !isRequired && h("button", { type: "button", onclick: () => finish(false) }, "Cancel"), button));
    const dialog = h("dialog", {
      "aria-labelledby": "question",
      oncancel: (event) => {
        event.preventDefault();
        if (!isRequired) finish(false);
      },
    }, form);
    document.body.append(dialog);
    dialog.showModal();
    // What cannot be undone is not to happen by a second press of Enter.
    (form.querySelector("input, textarea, select") ?? (isDangerous ? form.querySelector("button") : button)).focus();
  });
}

export function field(label, attributes, help) {
  return h("label", { class: "field" }, h("span", {}, label), h("input", attributes), help && h("small", {}, help));
}
