// SPDX-License-Identifier: Apache-2.0

import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { withQuery } from "../api/client";
import { useParams } from "../hooks/browser";
import { capitalize } from "../text/format";

interface HeaderProps {
  title: string;
  parent?: string;
  badge?: ComponentChildren;
  subtitle?: ComponentChildren;
  children?: ComponentChildren;
}

/** A page's title. Its children are the page's actions. */
export function PageHeader({ title, parent, badge, subtitle, children }: HeaderProps) {
  useEffect(() => {
    document.title = `${title} · Margay`;
  }, [title]);
  return (
    <div class="page-header">
      <div>
        <div class="row">
          {parent && (
            <a class="crumb" href={`#/${parent}`}>
              {capitalize(parent)}
            </a>
          )}
          <h1>{title}</h1>
          {badge}
        </div>
        <p class="muted">{subtitle}</p>
      </div>
      <div class="row">{children}</div>
    </div>
  );
}

interface CardProps {
  title: string;
  tools?: ComponentChildren;
  children?: ComponentChildren;
}

export function Card({ title, tools, children }: CardProps) {
  return (
    <section class="card" aria-label={title} tabIndex={-1}>
      <header>
        <h2>{title}</h2>
        <div class="row">{tools}</div>
      </header>
      {children}
    </section>
  );
}

export function Stat({
  label,
  value,
  note,
}: {
  label: string;
  value: ComponentChildren;
  note?: string;
}) {
  return (
    <dl class="card stat">
      <dt>{label}</dt>
      <dd class="figure">{value}</dd>
      {note && <dd class="muted">{note}</dd>}
    </dl>
  );
}

export function Facts({ facts }: { facts: Record<string, ComponentChildren> }) {
  return (
    <dl class="facts">
      {Object.entries(facts).map(
        ([name, value]) =>
          value !== undefined && (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ),
      )}
    </dl>
  );
}

/** The content of each tab by its address. Those that are false are left out. */
export type TabSet = Record<string, ComponentChildren>;

interface TabsProps {
  base: string;
  current?: string;
  tabs: TabSet;
  /** The parameters of the address that a change of tab keeps. */
  keep?: string[];
}

export function Tabs({ base, current, tabs, keep = [] }: TabsProps) {
  const param = useParams();
  const kept = Object.fromEntries(keep.map((name) => [name, param(name)]));
  const names = Object.keys(tabs).filter((name) => tabs[name]);
  const shown = names.find((name) => name === current) ?? names[0] ?? "";
  return (
    <>
      <nav class="tabs" aria-label="Views">
        {names.map((name) => (
          <a
            key={name}
            href={withQuery(`${base}/${name}`, kept)}
            aria-current={name === shown && "page"}
          >
            {capitalize(name.replace("-", " "))}
          </a>
        ))}
      </nav>
      <div class="stack" key={shown}>
        {tabs[shown]}
      </div>
    </>
  );
}
