import { ask, field } from "./dialog.js";

/** Asks until a name and password are right. They go to this member alone and are kept nowhere. */
export function askForLogin(reason, authenticate) {
  return ask({
    title: "Log in",
    text: [reason || "This cluster requires authentication."],
    fields: [
      field("User", { name: "user", autocomplete: "username", autocapitalize: "none", spellcheck: "false", required: true }),
      field("Password", { name: "password", type: "password", autocomplete: "current-password", required: true }),
    ],
    action: "Log in", isRequired: true,
  }, (form) => authenticate(form.get("user"), form.get("password")));
}
