// The bar with the progress of the live run through its plan.

/** Shows the progress, or hides the bar if there is none: in a past run, and in a program without a plan. */
export function showProgress(progress) {
  const card = document.getElementById("progress");
  card.hidden = !progress;
  if (!progress) return;
  card.querySelector(".value").textContent = progress.percent;
  card.querySelector(".left").textContent = progress.timeLeft ?? "";
  card.querySelector("progress").value = progress.done;
}
