// The data of a run: what is stored, and the updates since then.

// Above this number of points, the page loads the run again, because stored points are combined.
const MOST = 1500;
const CLUSTER = ["running", "loss", "consensus", "spread", "steps", "samples", "bytes", "averaged", "failed"];

export class Run {
  constructor(history) {
    this.summary = history.run;
    this.times = history.times;
    this.widths = history.times.map(() => history.width);
    this.cluster = history.cluster;
    this.workers = new Map(history.workers.map((worker) => [worker.name, worker]));
    this.edges = new Map(history.edges.map((edge) => [`${edge.from}→${edge.to}`, edge]));
    this.events = history.events;
    this.last = null;
    // The end of the stored data: the last point only has its start time.
    this.kept = (Date.parse(this.summary.ended) - Date.parse(this.summary.started)) / 1000 || 0;
    // These totals include exchanges that are not reported one by one because there are too many.
    const sum = (values) => values.reduce((all, value) => all + (value ?? 0), 0);
    [this.averaged, this.failed] = [sum(this.cluster.averaged), sum(this.cluster.failed)];
  }

  get id() {
    return this.summary.id;
  }

  get end() {
    return Math.max(this.times.at(-1) ?? 0, this.kept);
  }

  /** True if the program reports samples, so that throughput is in samples instead of steps. */
  get hasSamples() {
    return this.cluster.samples.some((value) => value !== null);
  }

  get isFull() {
    return this.times.length > MOST;
  }

  /** Adds an update, unless the stored data already contains it. */
  add(tick) {
    const before = this.last;
    this.last = tick;
    this.events.push(...tick.events);
    if (this.events.length > 2000) this.events.splice(0, this.events.length - 2000);
    if (tick.t <= this.end && this.times.length > 0) return;
    // Without running workers there is nothing to draw, except one point that shows this.
    if (tick.cluster.running === 0 && !(this.cluster.running.at(-1) > 0)) return;
    for (const { from, to, ok } of tick.exchanges) {
      const [source, target] = [tick.workers[from].name, tick.workers[to].name];
      const key = `${source}→${target}`;
      const edge = this.edges.get(key) ?? { from: source, to: target, averaged: 0, failed: 0 };
      this.edges.set(key, edge);
      if (ok) edge.averaged++; else edge.failed++;
    }
    this.averaged += tick.cluster.averaged;
    this.failed += tick.cluster.failed;
    // The time since the previous update, but not since the dashboard was last open.
    this.widths.push(Math.min(Math.max(before ? tick.t - before.t : 1, 0.5), 10));
    this.times.push(tick.t);
    for (const name of CLUSTER) this.cluster[name].push(tick.cluster[name]);
    for (const worker of tick.workers) {
      const series = this.workers.get(worker.name) ?? this.#join(worker.name);
      const runs = worker.state === "running";
      series.loss.push(runs ? worker.loss : null);
      series.clock.push(runs ? worker.clock : null);
    }
    if (this.id === null && this.isFull) this.#forget();
  }

  /** Converts a series to points with time and value. */
  points(values, of = (value) => value) {
    return values.map((value, i) => [this.times[i], value === null ? null : of(value, i)]);
  }

  #join(name) {
    const nothing = () => Array(this.times.length - 1).fill(null);
    const series = { name, loss: nothing(), clock: nothing() };
    this.workers.set(name, series);
    return series;
  }

  // Removes the oldest point of a run that is not stored, because it cannot be loaded again.
  #forget() {
    const series = [...this.workers.values()].flatMap(({ loss, clock }) => [loss, clock]);
    for (const list of [this.times, this.widths, ...Object.values(this.cluster), ...series]) list.shift();
  }
}
