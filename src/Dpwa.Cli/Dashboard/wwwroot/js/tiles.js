// The tiles with figures at the top of the page.

import { bytes, count, number } from "./format.js";

const MINUTE = 60;

export class Tiles {
  #tiles;

  constructor() {
    const names = ["Workers", "Mean loss", "Consensus distance", "Clock spread", "Throughput", "Failures"];
    this.#tiles = names.map((name) => {
      const tile = document.createElement("div");
      tile.innerHTML = "<dt></dt><dd><span class=value></span> <span class=unit></span></dd><dd class=more></dd>";
      tile.firstChild.textContent = name;
      return tile;
    });
    document.getElementById("tiles").replaceChildren(...this.#tiles);
  }

  /** Shows the latest figures of a run. */
  set(run, workers, isPast) {
    const known = (name) => run.cluster[name].filter((value) => value !== null);
    const now = (name) => (isPast ? known(name).at(-1) : run.cluster[name].at(-1)) ?? null;
    // For a finished run, show the mean: at the very end, only the slowest worker was still training.
    const mean = (values) => values.reduce((sum, value) => sum + value, 0) / values.length;
    const rate = (name) => (isPast && known(name).length > 0 ? mean(known(name)) : now(name));
    const maximum = (name) => (known(name).length === 0 ? "" : `maximum ${number(Math.max(...known(name)))}`);
    const c = run.cluster;
    const running = isPast ? Math.max(0, ...c.running) : now("running") ?? 0;
    const silent = workers.filter((worker) => worker.state === "notAnswering").map((worker) => worker.name);
    const [failed, averaged] = isPast ? [run.failed, run.averaged] : [this.#recent(run, c.failed), this.#recent(run, c.averaged)];
    const merging = workers.filter((worker) => worker.condition === "merging").length;
    const more = silent.length > 0 ? `not responding: ${silent.join(", ")}`
      : isPast ? "during the run"
      : merging > 0 ? `${merging} in the final merge`
      : running === workers.length && running > 0 ? "all running" : "";
    this.#tile(0, running, `of ${workers.length}`, more, silent.length > 0);
    this.#tile(1, number(now("loss")), "", known("loss").length === 0 ? "" : `started at ${number(known("loss")[0])}`);
    this.#tile(2, number(now("consensus")), "", maximum("consensus"));
    this.#tile(3, number(now("spread")), "updates", maximum("spread"));
    this.#tile(4, number(rate(run.hasSamples ? "samples" : "steps")), run.hasSamples ? "samples/s" : "updates/s", rate("bytes") === null ? "" : `${bytes(rate("bytes"))}/s received`);
    this.#tiles[5].firstChild.textContent = isPast ? "Failures" : "Failures, last minute";
    this.#tile(5, count(failed), "", `${count(averaged)} averaged`, !isPast && failed > 0);
  }

  // Sums the points that started in the last minute. A point of a long run may cover more than that.
  #recent(run, values) {
    const now = run.last?.t ?? run.end;
    let sum = 0;
    for (let i = values.length - 1; i >= 0 && run.times[i] > now - MINUTE; i--) sum += values[i] ?? 0;
    return sum;
  }

  #tile(i, value, unit, more, isBad = false) {
    const tile = this.#tiles[i];
    const texts = [[".value", String(value)], [".unit", unit], [".more", more]];
    for (const [where, text] of texts) {
      const element = tile.querySelector(where);
      if (element.textContent !== text) element.textContent = text;
    }
    tile.classList.toggle("bad", isBad);
    tile.querySelector(".more").title = more;
  }
}
