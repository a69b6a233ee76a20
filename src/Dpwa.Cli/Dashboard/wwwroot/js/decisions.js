// The decisions of the running workers that affect the model. The server words them; the card is hidden if there are none.

export class Decisions {
  #card = document.getElementById("decisions");
  #list = this.#card.querySelector("dl");
  #shown = "[]";

  set(decisions) {
    // Rebuilding the list in each update would end a selection of its text.
    const json = JSON.stringify(decisions);
    if (json === this.#shown) return;
    this.#shown = json;
    this.#card.hidden = decisions.length === 0;
    this.#list.replaceChildren(...decisions.flatMap((decision, i) => {
      const isRepeated = decisions[i - 1]?.topic === decision.topic && !decision.isWarning;
      return isRepeated ? [sentence(decision)] : [topic(decision), sentence(decision)];
    }));
  }
}

function topic({ topic, isWarning }) {
  const term = document.createElement("dt");
  term.classList.toggle("warning", isWarning);
  term.textContent = topic;
  return term;
}

function sentence({ text, advice }) {
  const [item, more] = [document.createElement("dd"), document.createElement("span")];
  more.textContent = advice ?? "";
  item.append(`${text}. `, more);
  return item;
}
