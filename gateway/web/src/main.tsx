// SPDX-License-Identifier: Apache-2.0

import "uplot/dist/uPlot.min.css";
import "./styles/theme.css";
import "./styles/layout.css";
import "./styles/controls.css";
import "./styles/data.css";
import { render } from "preact";
import { session, startSession } from "./api/session";
import { useStore } from "./hooks/store";
import { Shell } from "./shell/shell";
import { SignIn } from "./shell/signin";
import { applyTheme } from "./shell/theme";

function App() {
  const { loading, caller, error } = useStore(session);
  if (loading) return null;
  return caller ? <Shell caller={caller} linkError={error} /> : <SignIn error={error} />;
}

applyTheme();
startSession();
render(<App />, document.body);
