// SPDX-License-Identifier: Apache-2.0

import { useEffect, useErrorBoundary, useLayoutEffect, useRef } from "preact/hooks";
import { toError } from "../api/http";
import { session } from "../api/session";
import type { Caller, Status } from "../api/types";
import { route } from "../hooks/browser";
import { useKeptFocus } from "../hooks/focus";
import { useRealNames } from "../hooks/names";
import { useQuery } from "../hooks/query";
import { useStore } from "../hooks/store";
import { ClusterPage } from "../pages/cluster/cluster";
import { ConnectionsPage } from "../pages/cluster/connections";
import { MetricsPage } from "../pages/cluster/metrics";
import { OverviewPage } from "../pages/cluster/overview";
import { ConsumersPage } from "../pages/consumers/consumers";
import { KafkaGroupPage } from "../pages/consumers/kafka";
import { LogListPage } from "../pages/logs/list";
import { LogPage } from "../pages/logs/log";
import { ProcessorDetails } from "../pages/processors/processor";
import { ProcessorsPage } from "../pages/processors/processors";
import { SchedulesPage } from "../pages/queues/all-schedules";
import { SchemasPage } from "../pages/schemas/schemas";
import { AccessPage } from "../pages/tenants/access";
import { AuditPage } from "../pages/tenants/audit";
import { TenantPage, TenantsPage } from "../pages/tenants/tenants";
import { DialogHost } from "../ui/dialog";
import { Alert, Empty, Toast } from "../ui/feedback";
import { PageHeader } from "../ui/layout";
import { Sidebar } from "./sidebar";

const presets = ["stream", "cache", "queue"] as const;

/** A warning leaves the verdict healthy, although a broker may be refusing writes. */
function healthOf(status?: Status) {
  const warns = status?.verdict === "healthy" && status.warnings?.length;
  return warns ? "warning" : status?.verdict;
}

function Page({ path, caller, status }: { path: string[]; caller: Caller; status?: Status }) {
  const [crash] = useErrorBoundary((error) => console.error(error));
  if (crash) return <Alert error={toError(crash)} />;
  const [section, ...rest] = path;
  const preset = presets.find((p) => `${p}s` === section);
  if (!section)
    return caller.operator ? <OverviewPage status={status} /> : <AccessPage caller={caller} />;
  if (section === "cluster" && caller.operator)
    return <ClusterPage status={status} tab={rest[0]} />;
  if (section === "metrics" && caller.operator) return <MetricsPage />;
  if (section === "tenants") {
    return caller.operator && !rest[0] ? (
      <TenantsPage />
    ) : (
      <TenantPage caller={caller} tenant={rest[0] ?? caller.tenant} tab={rest[1]} />
    );
  }
  if (section === "connections" && caller.admin) return <ConnectionsPage caller={caller} />;
  if (section === "audit") return <AuditPage caller={caller} />;
  if (section === "schedules") return <SchedulesPage />;
  if (section === "processors")
    return rest[0] ? <ProcessorDetails cache={rest.slice(0, 3).join("/")} /> : <ProcessorsPage />;
  if (section === "schemas") return <SchemasPage caller={caller} />;
  if (section === "consumers") {
    const [kind, tenant, namespace] = rest;
    return kind === "kafka" && tenant && namespace ? (
      <KafkaGroupPage tenant={tenant} namespace={namespace} />
    ) : (
      <ConsumersPage />
    );
  }
  if ((preset || section === "logs") && rest.length === 0)
    return <LogListPage preset={preset} caller={caller} />;
  if (preset || section === "logs")
    return <LogPage name={rest.slice(0, 3).join("/")} tab={rest[3]} caller={caller} />;
  return (
    <>
      <PageHeader title="Page not found" />
      <Empty title="This page does not exist, or needs an operator's key">
        <a href="#/">Go to the overview</a>
      </Empty>
    </>
  );
}

/** Returns the address without its tab, so that changing tabs keeps the page's state. */
function pageOf(path: string[]): string {
  const depths: Record<string, number> = { cluster: 1, tenants: 2 };
  return path.slice(0, depths[path[0] ?? ""] ?? 4).join("/");
}

function focusSearch(event: KeyboardEvent) {
  const search = document.querySelector<HTMLElement>("input[type=search], .query input");
  if (event.key === "/" && search && !document.activeElement?.closest("input, textarea, dialog")) {
    event.preventDefault();
    search.focus();
  }
}

export function Shell({ caller, linkError }: { caller: Caller; linkError?: Error }) {
  const path = useStore(route);
  const page = pageOf(path);
  const main = useRef<HTMLElement>(null);
  const previous = useRef(page);
  const status = useQuery<Status>(caller.operator ? "/v1/status" : undefined);
  useRealNames();
  useKeptFocus(main);
  // A single node records its traffic only while it is polled.
  useQuery(caller.operator ? "/v1/nodes" : undefined, 4000);
  useEffect(() => {
    addEventListener("keydown", focusSearch);
    return () => removeEventListener("keydown", focusSearch);
  }, []);
  useLayoutEffect(() => {
    if (previous.current !== page) main.current?.focus();
    previous.current = page;
    scrollTo(0, 0);
  }, [page]);
  return (
    <div class="shell">
      <button type="button" class="skip" onClick={() => main.current?.focus()}>
        Skip to content
      </button>
      <Sidebar
        caller={caller}
        section={path[0] ?? ""}
        health={status.error ? "unreachable" : healthOf(status.data)}
      />
      <main class="stack" ref={main} tabIndex={-1}>
        <Alert error={linkError}>
          <span>You are still signed in as {caller.name}.</span>
          <button type="button" onClick={() => session.set({ caller })}>
            Dismiss
          </button>
        </Alert>
        <Page
          key={page}
          path={path}
          caller={caller}
          status={status.error ? undefined : status.data}
        />
      </main>
      <DialogHost />
      <Toast />
    </div>
  );
}
