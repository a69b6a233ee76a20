// The charts of a run, with another run for comparison.

import { LineChart } from "./lines.js";
import { COLOURS, theme } from "./theme.js";

export class Charts {
  #charts = { loss: new LineChart("loss", { fromZero: false }), consensus: new LineChart("consensus", { isLog: true }), spread: new LineChart("spread"), throughput: new LineChart("throughput"), failures: new LineChart("failures") };
  #colours = theme();

  /** Switches a chart between a linear and a logarithmic axis. */
  toggle(name) {
    return (this.#charts[name].isLog = !this.#charts[name].isLog);
  }

  restyle() {
    this.#colours = theme();
    for (const chart of Object.values(this.#charts)) chart.restyle();
  }

  /** Draws a run, and `other` as dashed lines: the last `span` seconds, or everything if `span` is 0. */
  set(run, other, span, selected) {
    const to = Math.max(run.end, span ? 0 : other?.end ?? 0, 10);
    const from = span ? Math.max(0, run.end - span) : 0;
    const { accent, bad, series } = this.#colours;
    const rate = run.hasSamples ? "samples" : "steps";
    const one = (name, colour, of) => [
      { name: "this run", colour, points: run.points(run.cluster[name], of?.(run)), area: name !== "consensus" },
      ...this.#beside(other, name, of),
    ];
    const each = (of) => (value, i) => value / of.widths[i];
    this.#charts.loss.set([...this.#losses(run, selected), ...this.#beside(other, "loss")], from, to, "No loss reported yet.");
    this.#charts.consensus.set(one("consensus", accent), from, to, "Requires at least two training workers.");
    this.#charts.spread.set(one("spread", series[3]), from, to, "Requires at least two training workers.");
    this.#charts.throughput.set(one(rate, series[2]), from, to, "No data yet.");
    const failed = run.failed + (other?.failed ?? 0);
    this.#charts.failures.set(failed > 0 ? one("failed", bad, each) : [], from, to, "No exchange has failed.");
    const sub = (id, text) => (document.getElementById(id).textContent = text);
    sub("throughput-sub", `${run.hasSamples ? "Samples" : "Updates"} per second, all workers`);
    sub("loss-sub", run.workers.size > COLOURS ? `Per worker (${run.workers.size}), and the mean` : "Per worker");
  }

  #losses(run, selected) {
    const workers = [...run.workers.values()];
    const { series, text } = this.#colours;
    const isMany = workers.length > COLOURS;
    const lines = workers.map((worker, i) => ({
      name: worker.name, points: run.points(worker.loss), colour: isMany ? series[worker.name === selected ? 1 : 0] : series[i],
      width: worker.name === selected ? 3 : isMany ? 1 : 1.8,
      opacity: selected ? (worker.name === selected ? 1 : 0.2) : isMany ? 0.3 : 1,
      isQuiet: isMany && worker.name !== selected, isFront: worker.name === selected,
    }));
    return isMany ? [...lines, { name: "mean", points: run.points(run.cluster.loss), colour: text, width: 2 }] : lines;
  }

  #beside(other, name, of) {
    return other ? [{ name: `run ${other.id}`, colour: this.#colours.soft, dashed: true, width: 1.6, points: other.points(other.cluster[name], of?.(other)) }] : [];
  }
}
