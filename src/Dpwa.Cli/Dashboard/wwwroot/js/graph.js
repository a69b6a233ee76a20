// The graph of exchanges: workers in a circle, and lines between them that light up with each exchange and fade.
// Lit lines are in a second chart in front, so that an animation frame does not have to draw all past exchanges. Both
// charts contain the workers, so that they cover the lines.

import * as echarts from "../vendor/echarts.js";
import { count } from "./format.js";
import { draw } from "./frame.js";
import { theme } from "./theme.js";

const FADE = 1100;
// Up to this number, names are in or below the workers; otherwise, they are around the circle.
const FEW = 12;
const MOST_SHINING = 150;
const calm = matchMedia("(prefers-reduced-motion: reduce)");

export class Graph {
  #chart;
  #front;
  #empty;
  #colours = theme();
  #names = [];
  #shining = new Map();
  #isRunning = false;

  constructor(id, select) {
    const element = document.getElementById(id);
    [this.#chart, this.#front] = ["fill", "fill front"].map((name) => {
      const canvas = document.createElement("div");
      canvas.className = name;
      element.append(canvas);
      return echarts.init(canvas, null, { renderer: "canvas" });
    });
    this.#empty = document.createElement("p");
    this.#empty.className = "empty";
    element.append(this.#empty);
    this.#chart.on("click", ({ dataType, name }) => dataType === "node" && select(name));
    new ResizeObserver(() => [this.#chart, this.#front].forEach((chart) => chart.resize())).observe(element);
  }

  /** Draws workers ({ name, state }) and past exchanges ({ from, to, averaged, failed }). */
  set(workers, edges, selected) {
    this.#empty.textContent = workers.length === 0 ? "No workers." : "";
    this.#names = workers.map((worker) => worker.name);
    const known = new Set(this.#names);
    const isMany = workers.length > FEW;
    const most = Math.max(1, ...edges.map((edge) => edge.averaged));
    const { accent } = this.#colours;
    const links = edges.filter((edge) => edge.averaged > 0 && known.has(edge.from) && known.has(edge.to)).map((edge) => ({
      source: edge.from, target: edge.to, value: edge.averaged,
      lineStyle: { color: accent, width: 0.6 + 1.4 * (edge.averaged / most), opacity: (isMany ? 0.08 : 0.16) + 0.14 * (edge.averaged / most) },
    }));
    const data = workers.map((worker, i) => this.#worker(worker, i, isMany, selected));
    this.#chart.setOption({
      animation: false,
      tooltip: {
        renderMode: "richText", confine: true, backgroundColor: this.#colours.card, borderColor: this.#colours.edge, textStyle: { color: this.#colours.text, fontFamily: this.#colours.font, fontSize: 12 },
        formatter: ({ dataType, name, data }) => (dataType === "node" ? [name, data.condition].filter(Boolean).join(": ") : `${data.source} → ${data.target}: ${count(data.value)} averaged`),
      },
      series: [this.#series({ links, data })],
    });
    this.#front.setOption({ animation: false, series: [this.#series({ data, silent: true })] });
  }

  /** Lights up exchanges ({ from, to, ok, ago }) one after another, in their real order, within `interval` seconds. */
  shine(exchanges, workers, interval) {
    const now = performance.now();
    for (const { from, to, ok, ago } of exchanges.slice(0, MOST_SHINING).reverse()) {
      const start = now + Math.max(0, interval - ago) * 1000;
      this.#shining.set(`${from}-${to}`, { source: workers[from].name, target: workers[to].name, ok, start: calm.matches ? now : start });
    }
    if (!this.#isRunning) this.#frame();
  }

  /** Turns all lights off. */
  darken() {
    this.#shining.clear();
  }

  restyle() {
    this.#colours = theme();
  }

  #frame() {
    const now = performance.now();
    for (const [key, edge] of this.#shining) if (now - edge.start > FADE) this.#shining.delete(key);
    this.#isRunning = this.#shining.size > 0;
    const lit = [...this.#shining.values()].filter((edge) => edge.start <= now);
    this.#chart.getDom().parentElement.dataset.lit = lit.length;
    this.#front.setOption({ series: [{ links: lit.map((edge) => this.#light(edge, (now - edge.start) / FADE)) }] }, { lazyUpdate: false, silent: true });
    if (this.#isRunning) calm.matches ? setTimeout(() => draw("shining", () => this.#frame()), FADE) : draw("shining", () => this.#frame());
  }

  #light(edge, age) {
    const strength = calm.matches ? 0.8 : (1 - age) ** 1.5;
    return {
      source: edge.source, target: edge.target,
      lineStyle: { color: edge.ok ? this.#colours.accent : this.#colours.bad, width: 1.5 + 2 * strength, opacity: strength, type: edge.ok ? "solid" : "dashed" },
    };
  }

  #series(more) {
    const isMany = this.#names.length > FEW;
    const margin = isMany ? 46 : 30;
    return {
      type: "graph", preserveAspect: true, layout: isMany ? "circular" : "none", circular: { rotateLabel: true }, left: margin, right: margin, top: margin, bottom: margin,
      roam: false, draggable: false, edgeSymbol: ["none", "arrow"], edgeSymbolSize: isMany ? 4 : 8, lineStyle: { curveness: 0.14 }, emphasis: { disabled: true }, ...more,
    };
  }

  #size() {
    const n = this.#names.length;
    return n > 32 ? 12 : n > FEW ? 18 : this.#isShort() ? 42 : 26;
  }

  #isShort() {
    return this.#names.every((name) => name.length <= 5);
  }

  // Clockwise, starting at the top.
  #position(i) {
    const angle = (2 * Math.PI * i) / this.#names.length - Math.PI / 2;
    return { x: Math.round(1000 * Math.cos(angle)), y: Math.round(1000 * Math.sin(angle)) };
  }

  #worker({ name, state, condition, colour: own }, i, isMany, selected) {
    const { series, bad, soft, card, text, font } = this.#colours;
    const isInside = !isMany && this.#isShort();
    const isDown = state === "notAnswering";
    const isHollow = state === "waiting" || state === "left";
    const colour = isDown ? bad : state === "waiting" ? soft : series[own];
    return {
      name, ...this.#position(i), condition, symbol: isDown ? "roundRect" : "circle", symbolSize: this.#size(),
      itemStyle: { color: isHollow ? card : colour, borderColor: name === selected ? text : isHollow ? colour : card, borderWidth: isHollow || name === selected ? 2.5 : 2 },
      label: {
        show: true, position: isInside ? "inside" : isMany ? undefined : "bottom", fontFamily: font, fontSize: this.#names.length > 32 ? 9 : 12, fontWeight: isInside ? 600 : 400,
        color: isInside && !isHollow ? card : isDown ? bad : text, formatter: isDown && isInside ? "✕ {b}" : "{b}",
      },
    };
  }
}
