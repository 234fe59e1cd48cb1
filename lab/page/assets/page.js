// Asks for the state once a second, and changes only what differs: drawing competes with the nodes for the processor.
// Texts from the log are only ever assigned to `textContent` and `title`.
"use strict";

const INTERVAL_MS = 1000;
// Seconds without a new line after which the page doubts that the experiment runs.
const SILENCE_S = 60;
const BELIEFS = { a: "alive", s: "suspect", d: "dead", l: "left", f: "forgotten", u: "unknown" };
const SIGNS = {
  alive: "·", asleep: "z", suspect: "?", dead: "×", left: "L", stopped: "S", forgotten: "–", unknown: "",
};

const byId = (id) => document.getElementById(id);

function element(tag, text = "", className = "") {
  return Object.assign(document.createElement(tag), { textContent: text, className });
}

function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

// Replaces the children of `node` unless they were made for the same `key`.
const keys = new WeakMap();
function rebuild(node, key, children) {
  const text = JSON.stringify(key);
  if (keys.get(node) !== text) node.replaceChildren(...children());
  keys.set(node, text);
}

function setList(id, texts) {
  rebuild(byId(id), texts, () => texts.map((text) => element("li", text)));
}

function row(cells, className = "") {
  const line = element("tr", "", className);
  line.append(...cells);
  return line;
}

function sections(head, rows) {
  const parts = [element("thead"), element("tbody")];
  parts[0].append(row(head));
  parts[1].append(...rows);
  return parts;
}

function showPhase({ phase, run, runs, events, running, backend, failure }) {
  const words = {
    starting: `Starting and joining: ${running} of ${run?.[0] ?? "?"} nodes`,
    idle: "All have joined; measuring idle traffic",
    events: `Spreading events: ${events[0]} of ${events[1]} done`,
    settling: "Waiting for the faults to end and to be noticed",
    between: "Between two runs",
    finished: "Finished",
    broken_off: "Broken off",
    failed: "Failed",
  };
  setText(byId("phase"), words[phase]);
  setText(byId("failure"), failure ?? "");
  const isComplete = phase === "between" || phase === "finished";
  byId("progress").value = (runs[0] + (isComplete ? 0 : events[0] / (events[1] + 1))) / Math.max(runs[1], 1);
  const which = run ? `: ${run[0]} nodes, ${run[1]}` : "";
  setText(byId("run"), `Run ${runs[0] + (isComplete ? 0 : 1)} of ${runs[1]} on ${backend}${which}`);
}

function showFaults(faults) {
  const words = ({ text, nodes, named }) => `${text} (${nodes > named.length ? `${nodes} nodes` : named.join(", ")})`;
  setList("faults", faults.length ? faults.map(words) : ["None."]);
}

function showEvent(event) {
  byId("curve").toggleAttribute("hidden", !event);
  if (!event) return setText(byId("event"), "None yet.");
  const [last, informed] = event.points.at(-1);
  const [end, most] = [Math.max(last * 1.05, 0.001), Math.max(event.nodes, informed)];
  const steps = event.points.map(([ms, count]) => `H${42 + (310 * ms) / end}V${92 - (82 * count) / most}`);
  const path = `M42 92${steps.join("")}H352`;
  if (byId("line").getAttribute("d") !== path) byId("line").setAttribute("d", path);
  const time = (ms) => `${ms < 100 ? Number(ms.toPrecision(2)) : Math.round(ms)} ms`;
  setText(byId("most"), `${most}`);
  setText(byId("end"), time(end));
  setText(byId("event"), `Event ${event.index} from ${event.origin}: ${informed} of ${most} nodes in ${time(last)}.`);
}

function setCell(cell, state, isWrong, title) {
  const className = isWrong ? `${state} wrong` : state;
  if (cell.className === className) return;
  Object.assign(cell, { className, textContent: SIGNS[state], title: `${title} ${state}${isWrong ? " (wrong)" : ""}` });
}

function showMatrix({ members, rows }, sinceS) {
  const table = byId("beliefs");
  table.className = members.length <= 32 ? "matrix roomy" : "matrix";
  const names = members.map(([name]) => name);
  rebuild(table, [names, rows.map(({ observer }) => observer)], () => {
    const heads = names.map((name) => element("th").appendChild(element("span", name)).parentNode);
    const line = (name, className) =>
      row([element("th", name), element("td", "", "age"), ...names.map(() => element("td"))], className);
    const lines = rows.map(({ observer }) => line(observer));
    const head = [element("th", "observer"), element("th", "age", "age"), ...heads];
    return sections(head, [line("truth", "truth"), ...lines]);
  });
  const lines = table.tBodies[0].rows;
  members.forEach(([name, truth], column) => setCell(lines[0].cells[column + 2], truth, false, `${name} is`));
  rows.forEach(({ observer, age_s, cells }, place) => {
    const shown = lines[place + 1].cells;
    setText(shown[1], `${Math.round(age_s + sinceS)} s`);
    [...cells].forEach((letter, column) => {
      const small = letter.toLowerCase();
      setCell(shown[column + 2], BELIEFS[small], letter !== small, `${observer} has ${names[column]} as`);
    });
  });
  return "A row is one node's table of members. Its age is the time since that node's last record: nodes are asked " +
    "nothing for this page, so an old row may be out of date.";
}

function showCounts({ members, hidden, oldest_s }, sinceS) {
  const table = byId("beliefs");
  table.className = "counts";
  rebuild(table, members, () => {
    const heads = ["member", "truth", "wrong", ...Object.values(BELIEFS)].map((head) => element("th", head));
    const line = ({ name, truth, counts, wrong }) => row([
      element("th", name),
      element("td", truth, truth),
      element("td", wrong || "", wrong ? "wrong" : ""),
      ...counts.map((count) => element("td", count || "")),
    ]);
    return sections(heads, members.map(line));
  });
  return "For each member, how many other running nodes hold each belief; the most misjudged come first" +
    `${hidden ? `, and ${hidden} more are not listed` : ""}. ` +
    `The oldest report is ${Math.round(oldest_s + sinceS)} s old.`;
}

function show({ result, problem, reading, unchanged_s, report }) {
  const isOver = !result || ["finished", "broken_off", "failed"].includes(result.phase);
  const isSilent = !isOver && !reading && unchanged_s > SILENCE_S;
  setList("warnings", [
    problem,
    reading && `Reading the log: ${Math.floor(reading * 100)} %.`,
    isSilent && `The log has not grown for ${Math.floor(unchanged_s / 60)} min: the experiment may have been killed.`,
    ...(result?.warnings ?? []),
  ].filter(Boolean));
  byId("report").hidden = !report;
  byId("result").hidden = !result;
  setText(byId("name"), result?.name ?? "Waiting for an experiment");
  setText(byId("question"), result?.question ?? "");
  if (!result) return;
  showPhase(result);
  showFaults(result.faults);
  showEvent(result.event);
  byId("membership").hidden = !result.has_membership;
  const { beliefs } = result;
  const isMatrix = beliefs.form === "matrix";
  byId("legend").hidden = !isMatrix;
  setText(byId("wrong"), beliefs.wrong === 1 ? "1 belief is wrong" : `${beliefs.wrong || "no"} beliefs are wrong`);
  setText(byId("about"), (isMatrix ? showMatrix : showCounts)(beliefs, isOver ? 0 : unchanged_s));
}

async function poll() {
  let state = null;
  // A hidden tab does not ask, so the server does not read the log for it.
  if (!document.hidden) {
    state = await fetch("state").then((answer) => answer.json()).catch(() => null);
    if (!state) setList("warnings", ["gossip-page does not answer. This is the last state that it gave."]);
  }
  setTimeout(poll, state?.reading ? 0 : INTERVAL_MS);
  if (state) show(state);
}

for (const [state, sign] of [...Object.entries(SIGNS).filter(([state]) => state !== "stopped"), ["wrong", "?"]]) {
  const entry = element("span");
  entry.append(element("b", sign || "\u00a0", state), state === "wrong" ? "wrong belief (light on dark)" : state);
  byId("legend").append(entry);
}
poll();
