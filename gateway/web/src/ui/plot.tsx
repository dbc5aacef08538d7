// SPDX-License-Identifier: Apache-2.0

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { clock } from "../text/format";
import { Card } from "./layout";

// These colours work on both themes.
const colors = ["#d98207", "#3987e5", "#c2549b"];
const axis = { font: "11px Inter, sans-serif", ticks: { show: false } };
const height = 180;
const minSeconds = 30;

type Format = (value?: number | null) => string;

function options(
  element: HTMLElement,
  lines: number,
  format: Format,
  hover: (index: number) => void,
): uPlot.Options {
  const stroke = () => getComputedStyle(element).color;
  return {
    width: element.clientWidth,
    height,
    padding: [10, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, sync: { key: "page" } },
    hooks: { setCursor: [(plot) => hover(plot.cursor.idx ?? -1)] },
    scales: {
      x: {
        range: ({ data: [times] }) => {
          const end = times[times.length - 1] ?? Date.now() / 1000;
          return [Math.min(times[0] ?? end, end - minSeconds), end];
        },
      },
      y: { range: (_plot, _min, max) => [0, max > 0 ? max * 1.15 : 1] },
    },
    axes: [
      {
        ...axis,
        stroke,
        size: 32,
        gap: 9,
        space: 80,
        grid: { show: false },
        values: (_plot, ticks) => ticks.map((t) => clock(new Date(t * 1000))),
      },
      {
        ...axis,
        stroke,
        size: 70,
        grid: { stroke: "#8882", width: 1 },
        // A format of whole numbers has no label for the ticks between them.
        values: (_plot, ticks) =>
          ticks.map((t) =>
            !Number.isInteger(t) && format(t) === format(Math.round(t)) ? "" : format(t),
          ),
      },
    ],
    series: [
      {},
      ...colors.slice(0, lines).map((color) => ({
        stroke: color,
        fill: `${color}14`,
        width: 2,
        points: { show: false, size: 5, fill: color, filter: isolatedPoints },
      })),
    ],
  };
}

/** Returns the points without neighbours, which a line would not show. */
function isolatedPoints(plot: uPlot, series: number): number[] {
  const known = Array.from(plot.data[series] ?? [], (value) => value !== null);
  return [...known.keys()].filter((i) => known[i] && !known[i - 1] && !known[i + 1]);
}

interface Props {
  title: string;
  /** In Unix seconds. */
  times: number[];
  series: Record<string, (number | null)[]>;
  format: Format;
}

/** A time series. Its legend gives the values under the pointer, or else the latest. */
export function Plot({ title, times, series, format }: Props) {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const [index, setIndex] = useState(-1);
  const lines = Object.keys(series).length;
  useLayoutEffect(() => {
    const element = container.current;
    if (!element) return;
    const created = new uPlot(options(element, lines, format, setIndex), [], element);
    const observer = new ResizeObserver(() =>
      created.setSize({ width: element.clientWidth, height }),
    );
    observer.observe(element);
    plot.current = created;
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [lines, format]);
  useLayoutEffect(() => plot.current?.setData([times, ...Object.values(series)]), [times, series]);
  const legend = Object.entries(series).map(([name, values], i) => (
    <span key={name} class="legend">
      <i style={{ background: colors[i] }} />
      {name} <b>{format(values.at(index))}</b>
    </span>
  ));
  const blank = Object.values(series)
    .flat()
    .every((value) => value === null);
  return (
    <Card title={title} tools={legend}>
      <div
        class="plot"
        ref={container}
        role="img"
        aria-label={`${title} over time`}
        data-note={blank ? "No samples yet" : undefined}
      />
    </Card>
  );
}
