// SPDX-License-Identifier: Apache-2.0

import { session, signIn } from "../api/session";
import logo from "../logo.svg";
import { Alert } from "../ui/feedback";
import { Field, type Fields, Form } from "../ui/form";
import { PageHeader } from "../ui/layout";

function submit(fields: Fields) {
  session.set({}); // clears the reason why the last session ended
  return signIn({ credential: fields("credential") });
}

export function SignIn({ error }: { error?: Error }) {
  return (
    <main class="signin">
      <div class="card stack">
        <img src={logo} alt="Margay" width={44} height={44} />
        <PageHeader title="Sign in" subtitle="to the Margay console" />
        <Alert error={error} />
        <Form label="Sign in" submit={submit}>
          <Field label="API key or token" name="credential" placeholder="mgk_…" secret required />
        </Form>
        <p class="muted">
          Or run <code class="chip">margay console</code> for a one-time link.
        </p>
      </div>
    </main>
  );
}
