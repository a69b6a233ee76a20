// The table of workers. Rows are reused, and only changed text is written.

import { bytes, count, number } from "./format.js";

const COLUMNS = ["Worker", "State", "Step", "Clock", "Loss", "Updates/s", "Received/s", "Averaged", "Failed", "Score", "Last error"];

export class Workers {
  #body = document.querySelector("#workers tbody");
  #rows = new Map();
  #select;

  constructor(select) {
    this.#select = select;
  }

  /** Shows workers after an update. */
  set(workers, selected, hasSamples) {
    const head = hasSamples ? "Samples/s" : "Updates/s";
    write(document.getElementById("rate-head"), head);
    for (const [name, row] of this.#rows) {
      if (workers.some((worker) => worker.name === name)) continue;
      row.remove();
      this.#rows.delete(name);
    }
    for (const [i, worker] of workers.entries()) {
      const row = this.#row(worker.name);
      if (this.#body.rows[i] !== row) this.#body.insertBefore(row, this.#body.rows[i]);
      const colour = `var(--s${worker.colour})`;
      if (row.style.getPropertyValue("--color") !== colour) row.style.setProperty("--color", colour);
      if (row.dataset.state !== worker.state) row.dataset.state = worker.state;
      const button = row.querySelector("button");
      const isSelected = String(worker.name === selected);
      if (button.ariaPressed !== isSelected) button.ariaPressed = isSelected;
      row.cells[5].dataset.label = head;
      const values = [
        worker.condition, count(worker.step), number(worker.clock), number(worker.loss),
        number(hasSamples ? worker.samples : worker.steps), bytes(worker.bytes),
        count(worker.averaged), count(worker.failed), count(worker.score),
        worker.error ?? "",
      ];
      values.forEach((value, column) => write(row.cells[column + 1], value));
    }
  }

  #row(name) {
    const known = this.#rows.get(name);
    if (known) return known;
    const row = this.#body.insertRow();
    this.#rows.set(name, row);
    row.dataset.worker = name;
    // The name is a button, so that the keyboard works too. Clicks bubble up to the row.
    row.onclick = () => this.#select(name);
    for (const label of COLUMNS) row.insertCell().dataset.label = label;
    row.cells[0].className = "name";
    row.cells[1].className = "state";
    row.cells[10].className = "text";
    const mark = document.createElement("span");
    mark.className = "mark";
    const button = document.createElement("button");
    button.type = "button";
    button.append(mark, name);
    row.cells[0].append(button);
    return row;
  }
}

function write(element, text) {
  if (element.textContent !== text) element.textContent = text;
}
