// Draws the parts around the ring.
const SHOWN_INDEXES = 30, LIST = new Intl.ListFormat('en-GB');
const seconds = ms => `${(ms / 1000).toFixed(3)} s`;
const shortened = (text, length) => text.length > length ? `${text.slice(0, length - 1)}…` : text;

function drawButtons(id, buttons, isOver) {
  reconcile(id, buttons, {
    key: (_, index) => index,
    create: () => element('button', {}),
    update: (button, { label, lines }) => set(button, { 'data-lines': lines ?? '', 'aria-disabled': isOver || !lines }, label),
  });
}

function drawActions(view, chosen) {
  show('chosen', chosen.text ?? `n${chosen.id}, ${chosen.state}`);
  drawButtons('faults', chosen.faults, view.is_violated);
  drawButtons('requests', chosen.requests ?? [], view.is_violated);
  $('client').hidden = !chosen.requests?.length;
  set($('heal'), { 'data-lines': 'heal', 'aria-disabled': view.is_violated || !view.links.some(link => link.cuts.includes(true)) });
}

function entryCell(entry) {
  if (!entry) return element('td', {});
  const title = `${entry.data ?? 'empty entry'}, term ${entry.term}, ${entry.status}`;
  return element('td', { class: `entry ${entry.status} term${entry.term % 4}`, title },
    entry.kind === 'noop' ? '–' : shortened(entry.data, 9), element('small', {}, `t${entry.term}`));
}

function drawLogs(nodes) {
  const all = new Set(nodes.flatMap(node => node.log ?? []).map(entry => entry.index));
  const indexes = [...all].sort((one, other) => one - other).slice(-SHOWN_INDEXES), last = () => $('logs').firstChild?.lastChild;
  const row = node => element('tr', {}, element('th', { scope: 'row', class: node.state }, `${SYMBOLS.get(node.state)} n${node.id}`),
    ...indexes.map(index => entryCell(node.log.find(entry => entry.index === index))),
    element('td', { class: 'facts' }, node.facts.map(fact => shortened(fact, 40)).join('; ')));
  const before = last()?.textContent;
  show('logs', element('tr', {}, element('td', {}), ...indexes.map(index => element('th', { scope: 'col' }, index))), ...nodes.map(row));
  if (last().textContent !== before) $('scroller').scrollLeft = last().offsetLeft + last().offsetWidth - $('scroller').clientWidth;
  $('entries').hidden = !nodes[0].log;
}

// Joins sentences, and merges those that differ only in their node.
function paragraph(sentences) {
  const groups = Map.groupBy(new Set(sentences), sentence => sentence.replace(/^n\d+ /, ''));
  const subjects = group => LIST.format(group.map(sentence => sentence.split(' ')[0]).sort());
  return [...groups].map(([rest, group]) => group.length > 1 ? `Each of ${subjects(group)} ${rest}` : group[0]).join(' ');
}

function drawStory(view, isFlowing, conclusion) {
  const card = (kind, title, text) => element('p', { class: `card ${kind}` }, element('strong', {}, `${title}. `), text);
  show('sentence', paragraph(isFlowing ? view.news : view.step));
  show('alerts', ...view.alerts.map(({ title, text }) => card('alert', `▲ ${title}`, text)),
    ...conclusion ? [card('conclusion', 'End of the lesson', conclusion)] : []);
  show('history', ...view.history.map(([ms, text]) => element('li', {}, element('time', {}, seconds(ms)), element('span', {}, text))));
}

function drawScript({ script, line, trace_hash }) {
  const lines = script.split('\n').map(text => `${text}\n`);
  show('script', element('strong', {}, ...lines.slice(Math.max(line - 5, 0), line)), ...lines.slice(line, line + 2));
  show('hash', trace_hash);
}

function drawLegend(signs) {
  const all = [['◔', 'election timer'], ['✕', 'lost message'], ...signs];
  show('legend', ...all.map(([sign, meaning]) => element('span', {}, element('strong', {}, sign), ` ${meaning}`)));
}
