// SPDX-License-Identifier: Apache-2.0

import {
  BookOpen,
  Braces,
  Cable,
  CalendarClock,
  ChartLine,
  Database,
  KeyRound,
  Layers,
  LayoutDashboard,
  ListOrdered,
  LogOut,
  Menu,
  Radio,
  ScrollText,
  Server,
  Users,
  Workflow,
} from "lucide-preact";
import { useState } from "preact/hooks";
import { signOut } from "../api/session";
import type { Caller } from "../api/types";
import logo from "../logo.svg";
import { Badge } from "../ui/feedback";
import { ThemeButton } from "./theme";

export function Sidebar({
  caller,
  section,
  health,
}: {
  caller: Caller;
  section: string;
  health?: string;
}) {
  const [open, setOpen] = useState(false);
  const link = (path: string, label: string, Icon: typeof Server) => (
    <a href={`#/${path}`} aria-current={path === section && "page"} onClick={() => setOpen(false)}>
      <Icon />
      {label}
    </a>
  );
  return (
    <header class="sidebar" data-open={open}>
      <div class="brand">
        <img src={logo} alt="" width={28} height={28} />
        <strong>Margay</strong>
        {health && <Badge state={health} />}
        <button
          type="button"
          class="quiet"
          aria-label="Menu"
          aria-expanded={open}
          onClick={() => setOpen(!open)}
        >
          <Menu />
        </button>
      </div>
      <nav aria-label="Main">
        {link("", "Overview", LayoutDashboard)}
        {caller.operator && link("cluster", "Cluster", Server)}
        {caller.operator && link("metrics", "Metrics", ChartLine)}
        <hr />
        {link("logs", "All logs", Layers)}
        {link("streams", "Streams", Radio)}
        {link("caches", "Caches", Database)}
        {link("queues", "Queues", ListOrdered)}
        <hr />
        {link("schedules", "Schedules", CalendarClock)}
        {link("schemas", "Schemas", Braces)}
        {link("consumers", "Consumers", Users)}
        {link("processors", "Processors", Workflow)}
        {caller.admin && link("connections", "Connections", Cable)}
        <hr />
        {caller.admin &&
          link("tenants", caller.operator ? "Tenants and keys" : "Keys and roles", KeyRound)}
        {caller.admin && link("audit", "Audit log", ScrollText)}
        <a href="/docs">
          <BookOpen />
          API reference
        </a>
      </nav>
      <div class="account">
        <div>
          <strong class="clip">{caller.name}</strong>
          <small class="clip">{caller.operator ? "Operator" : caller.tenant}</small>
        </div>
        <ThemeButton />
        <button
          type="button"
          class="quiet"
          title="Sign out"
          aria-label="Sign out"
          onClick={signOut}
        >
          <LogOut />
        </button>
      </div>
    </header>
  );
}
