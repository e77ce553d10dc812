// Draws the parts around the ring.
const SHOWN_INDEXES = 30, LIST = new Intl.ListFormat('en-GB');
const seconds = ms => `${(ms / 1000).toFixed(3)} s`;
const isOver = view => view.is_violated || view.is_solved || !!view.dead_end;
const shortened = (text, length) => text.length > length ? `${text.slice(0, length - 1)}…` : text;

function drawButtons(id, buttons, isDisabled) {
  reconcile(id, buttons, {
    key: (_, index) => index,
    create: () => element('button', {}),
    update: (button, { label, lines }) => set(button, { 'data-lines': lines ?? '', 'aria-disabled': isDisabled || !lines }, label),
  });
}

// Shows the buttons of the chosen node or message, and its fields if the user or the course has picked it.
function drawActions(view, chosen, isPicked) {
  $('actions').hidden = !chosen;
  if (!chosen) return;
  show('chosen', chosen.sign ? `${chosen.type}, n${chosen.from} → n${chosen.to}` : `n${chosen.id}`);
  drawButtons('faults', chosen.faults, isOver(view));
  drawButtons('repairs', view.repairs, isOver(view));
  drawButtons('requests', chosen.requests ?? [], isOver(view));
  $('value').hidden = !chosen.requests?.length;
  const details = isPicked ? chosen.details : [];
  show('details', ...details.map(([name, value]) => element('div', {}, element('dt', {}, `${name}: `), element('dd', {}, value))));
}

function entryCell(entry, mark) {
  if (!entry) return element('td', { class: mark });
  const title = `${entry.data ?? 'empty entry'}, term ${entry.term}, ${entry.status}`;
  return element('td', { class: `entry ${entry.status} term${entry.term % 4} ${mark}`, title },
    entry.kind === 'noop' ? '–' : shortened(entry.data, 9), element('small', {}, `t${entry.term}`));
}

function drawLogs({ nodes, alerts }) {
  const marked = alerts.flatMap(alert => alert.entries), mark = index => marked.includes(index) ? 'marked' : '';
  const all = new Set([...marked, ...nodes.flatMap(node => node.log ?? []).map(entry => entry.index)]);
  const indexes = [...all].sort((one, other) => one - other).slice(-SHOWN_INDEXES), last = () => $('logs').firstChild?.lastChild;
  const row = node => element('tr', {}, element('th', { scope: 'row', class: node.state }, `${SYMBOLS.get(node.state) ?? '◇'} n${node.id}`),
    ...indexes.map(index => entryCell(node.log.find(entry => entry.index === index), mark(index))),
    element('td', { class: 'facts' }, node.facts.map(fact => shortened(fact, 40)).join('; ')));
  const before = last()?.textContent, heads = indexes.map(index => element('th', { scope: 'col', class: mark(index) }, index));
  show('logs', element('tr', {}, element('th', { scope: 'row' }), ...heads), ...nodes.map(row));
  const wanted = $('logs').querySelector('.marked') ?? (last().textContent !== before && last());
  if (wanted) $('scroller').scrollLeft = wanted.offsetLeft + wanted.offsetWidth - $('scroller').clientWidth;
}

// Lists the ids of a DHT, and marks the leading bits that each shares with the key.
function drawIds({ name, bits, closest }) {
  const row = ({ id, state, bits, shared, distance }) => element('li', { class: state }, `n${id}`.padEnd(4),
    element('mark', {}, bits.slice(0, shared)), `${bits.slice(shared)} d ${`${distance}`.padStart(3)}${state === 'holder' ? ' ●' : ''}`);
  const key = element('li', { class: 'key' }, 'key ', element('mark', {}, bits), ` “${shortened(name, 12)}”; 8 of 160 bits`);
  show('ids', key, ...closest.map(row));
}

function drawState(view) {
  show(view.key ? 'logs' : 'ids');
  if (view.key) drawIds(view.key);
  else drawLogs(view);
  const present = new Set(view.nodes.flatMap(node => node.log ?? []).map(entry => entry.status));
  const kinds = [['committed', view.filled], ['stored', 'on disk'], ['unsynced', 'in memory']].filter(([status]) => present.has(status));
  show('entries', ...kinds.map(([status, text]) => element('span', {}, element('i', { class: `entry ${status}` }), ` ${text}`)),
    ...present.size ? ['t1: term 1', '–: empty'].map(text => element('span', {}, text)) : []);
}

// Joins sentences, and merges those that differ only in their node.
function paragraph(sentences) {
  const groups = Map.groupBy(new Set(sentences), sentence => sentence.replace(/^n\d+ /, ''));
  const subjects = group => LIST.format(group.map(sentence => sentence.split(' ')[0]).sort());
  return [...groups].map(([rest, group]) => group.length > 1 ? `Each of ${subjects(group)} ${rest}` : group[0]).join(' ');
}

// `isExplained` means that the text of the course describes the picture, so an alert needs only its title.
function drawStory(view, sentences, { conclusion, isExplained }) {
  const card = (kind, title, text) => element('p', { class: `card ${kind}` }, element('strong', {}, text ? `${title}. ` : title), text);
  show('sentence', paragraph(sentences));
  $('sentence').hidden = isExplained || !sentences.length;
  show('alerts', ...view.alerts.map(({ title, text }) => card('alert', `▲ ${title}`, isExplained ? '' : text)),
    ...view.dead_end ? [card('alert', 'Not solved', view.dead_end)] : [],
    ...conclusion ? [card('conclusion', 'End of the lesson', conclusion)] : []);
  show('history', ...view.history.map(([ms, text]) => element('li', {}, element('time', {}, seconds(ms)), element('span', {}, text))));
}

function drawScript({ script, line, trace_hash }) {
  const lines = script.split('\n').map(text => `${text}\n`);
  show('script', element('strong', {}, ...lines.slice(Math.max(line - 5, 0), line)), ...lines.slice(line, line + 2));
  show('hash', trace_hash);
}

function drawLegend({ key, nodes, lost, links }, signs) {
  if (lost.length) signs.set('✕', 'lost message');
  if (links.some(link => link.cuts.includes(true))) signs.set('//', 'cut');
  const all = [...key ? [['d', 'distance to the key'], ['●', 'has the value']] : nodes[1] ? [['◔', 'timer']] : [], ...signs];
  show('legend', ...all.map(([sign, meaning]) => element('span', {}, element('strong', {}, sign), ` ${meaning}`)));
}
