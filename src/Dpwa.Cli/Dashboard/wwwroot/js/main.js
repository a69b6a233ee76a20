// The page: loads the stored data of a run, and adds live data.

import { Charts } from "./charts.js";
import { Decisions } from "./decisions.js";
import { Events } from "./events.js";
import { count, duration } from "./format.js";
import { draw } from "./frame.js";
import { Graph } from "./graph.js";
import { showProgress } from "./progress.js";
import { Run } from "./run.js";
import * as source from "./source.js";
import { COLOURS, onTheme } from "./theme.js";
import { Tiles } from "./tiles.js";
import { Workers } from "./workers.js";

const find = (id) => document.getElementById(id);
const [tiles, decisions, charts, events] = [new Tiles(), new Decisions(), new Charts(), new Events()];
const [graph, table] = [new Graph("exchanges", select), new Workers(select)];
let cluster = { title: "", workers: [], runs: [], interval: 1 };
let run = nothing(), other = null, selected = null;
// The number of the live run, and whether the page switches to new runs.
let current = null, follows = true;
let isLost = false, trouble = "";
let asked = 0, isLoading = false;
let pending = [];

function nothing(started) {
  return new Run({
    run: { id: null, workers: cluster.workers, started }, width: 1, times: [], edges: [], events: [], workers: cluster.workers.map((name) => ({ name, loss: [], clock: [] })),
    cluster: { running: [], loss: [], consensus: [], spread: [], steps: [], samples: [], bytes: [], averaged: [], failed: [] },
  });
}

const isPast = () => run.id !== current;
const isAny = (state) => run.last?.workers.some((worker) => worker.state === state) ?? false;
const hasEnded = () => isAny("left") && !isAny("running") && !isAny("notAnswering");
const load = async (id) => new Run(await source.history(id, innerWidth < 700 || cluster.workers.length > 16 ? 300 : 600));

/**
 * Returns the workers with their current state, or with their last state in a past run. Each worker keeps its colour,
 * even if the configuration has changed.
 */
function shownWorkers() {
  const last = (values) => values.findLast((value) => value !== null) ?? null;
  const state = run.id === null ? "waiting" : "past";
  const fromHistory = (worker) => ({ name: worker.name, state, condition: "", clock: last(worker.clock), loss: last(worker.loss) });
  const workers = !isPast() && run.last ? run.last.workers : [...run.workers.values()].map(fromHistory);
  const indexes = new Map([...run.workers.keys()].map((name, index) => [name, index]));
  return workers.map((worker) => ({ ...worker, colour: indexes.size > COLOURS ? 0 : indexes.get(worker.name) }));
}

function show() {
  const workers = shownWorkers();
  showProgress(isPast() ? null : run.last?.progress);
  tiles.set(run, workers, isPast() || hasEnded());
  decisions.set(isPast() ? [] : run.last?.decisions ?? []);
  charts.set(run, other, Number(find("span").value), selected);
  graph.set(workers, [...run.edges.values()], selected);
  table.set(workers, selected, run.hasSamples);
  const none = workers.length === 1 ? "A single worker has no peers" : "No exchanges yet";
  find("exchanges-sub").textContent = run.averaged + run.failed === 0 ? none : `${count(run.averaged)} averaged, ${count(run.failed)} failed`;
  say();
}

/** Returns the state of the page, for the style sheet and as text. */
function standing() {
  if (isLost) return ["lost", "Dashboard not reachable"];
  if (!isPast() && run.last?.cluster.running > 0) return ["live", "Live"];
  if (current === null) return ["waiting", "Waiting for workers"];
  if (isPast()) return ["past", "Past run"];
  if (run.last === null) return ["waiting", "Connecting"];
  return hasEnded() ? ["past", "Run has ended"] : ["waiting", "No worker is responding"];
}

function say() {
  const [state, text] = standing();
  if (find("live").dataset.state !== state) find("live").dataset.state = state;
  if (find("live").textContent !== text) find("live").textContent = text;
  const notice = trouble || (run.last?.notKept && `The run cannot be stored at the moment: ${run.last.notKept}.`)
    || (run.id === null && state !== "live" ? "No worker has responded yet. The run will appear here once you start its workers, for example with “dpwa run”." : "");
  find("notice").hidden = notice === "";
  if (find("notice").textContent !== notice) find("notice").textContent = notice;
}

function select(name) {
  selected = selected === name ? null : name;
  draw("all", show);
}

function fill() {
  const when = (one) => new Date(one.started).toLocaleString("en-GB", { day: "numeric", month: "short", hour: "2-digit", minute: "2-digit" });
  const name = (one) => (one.id === current ? `current, since ${when(one)}` : `${one.id}: ${when(one)}, ${duration((new Date(one.ended) - new Date(one.started)) / 1000)}`);
  const options = (runs) => runs.map((one) => new Option(name(one), one.id));
  find("run").replaceChildren(...(run.id === null ? [new Option(run.summary.started ? "current, not stored" : "none yet", "")] : []), ...options(cluster.runs));
  find("run").value = run.id ?? "";
  find("other").replaceChildren(new Option("none", ""), ...options(cluster.runs.filter((one) => one.id !== run.id)));
  find("other").value = other?.id ?? "";
  for (const id of ["run", "other"]) find(id).disabled = find(id).options.length < 2;
}

/** Shows another run. Live data that arrives while it loads is added afterwards. */
async function open(id) {
  const number = ++asked;
  isLoading = true;
  const next = await load(id);
  if (number !== asked) return;
  isLoading = false;
  trouble = "";
  run = next;
  if (other?.id === run.id) other = null;
  const last = pending.filter((tick) => tick.run === run.id);
  pending = [];
  // Skip events that the stored data already contains.
  const known = Date.parse(run.events.at(-1)?.at ?? 0);
  for (const tick of last) run.add({ ...tick, events: tick.events.filter((event) => Date.parse(event.at) > known) });
  graph.darken();
  events.set(run);
  fill();
  draw("all", show);
}

async function refresh() {
  cluster = await source.cluster();
  find("title").textContent = cluster.title;
  document.title = `${cluster.title} · Dpwa`;
  if (run.id === null) run = nothing();
  fill();
}

/** Shows a new run, or the first one after the page was opened. */
async function begin(id) {
  current = id;
  isLoading = true;
  try {
    await refresh();
    if (follows) await open(id);
    else isLoading = false;
  } catch (error) {
    // The next update tries again.
    current = null;
    failed(error);
  }
}

/** Shows a run that cannot be stored, starting from the first update that this page received. */
function beginUnkept(tick) {
  if (run.id === null && run.summary.started && tick.t >= run.end) return;
  current = null;
  run = nothing(new Date(Date.parse(tick.at) - tick.t * 1000).toISOString());
  graph.darken();
  events.set(run);
  fill();
}

function told(tick) {
  if (isLost) [isLost, trouble] = [false, ""];
  if (tick.run !== null && tick.run !== current) {
    pending.push(tick);
    begin(tick.run);
  } else if (isLoading) {
    pending.push(tick);
  } else {
    if (tick.run === null && tick.cluster.running > 0 && follows) beginUnkept(tick);
    if (run.id !== tick.run) return;
    run.add(tick);
    events.add(tick.events);
    graph.shine(tick.exchanges, tick.workers, cluster.interval);
    draw("all", show);
    if (run.isFull && run.id !== null) open(run.id).catch(failed);
  }
}

function failed(error) {
  isLoading = false;
  pending = [];
  trouble = error.message;
  draw("all", show);
}

/** Handles a lost connection, which the browser opens again, or a rejected one, whose reason the page shows. */
function lost(isRefused) {
  isLost = true;
  if (isRefused) source.cluster().catch(failed);
  draw("all", show);
}

for (const button of document.querySelectorAll("button.log")) {
  button.onclick = () => {
    button.ariaPressed = String(charts.toggle(button.dataset.chart));
    draw("all", show);
  };
}

find("span").onchange = () => draw("all", show);
find("run").onchange = ({ target }) => {
  follows = Number(target.value) === current;
  open(Number(target.value)).catch(failed);
};
find("other").onchange = async ({ target }) => {
  try {
    other = target.value ? await load(Number(target.value)) : null;
    draw("all", show);
  } catch (error) {
    failed(error);
  }
};
onTheme(() => {
  charts.restyle();
  graph.restyle();
  draw("all", show);
});

try {
  await refresh();
  if (cluster.runs.length > 0) await open(cluster.runs[0].id);
} catch (error) {
  failed(error);
}
draw("all", show);
source.live({ tick: told, lost, gap: () => !isLoading && run.id === current && run.id !== null && open(run.id).catch(failed) });
