// Draws the nodes, the links and the messages. Elements outlive a frame, so that they keep the focus and can be clicked while they move.
const NODE = 40, SMALL_NODE = 25, LANE = 11, SPACING = 21, FLIGHT_MS = 350, RUN_OUT_MS = 600;
const radiusAmong = count => count > 9 ? SMALL_NODE : NODE;
const reducedMotion = matchMedia('(prefers-reduced-motion: reduce)');
const translate = ([x, y]) => `translate(${x.toFixed(1)}px, ${y.toFixed(1)}px)`;
const control = (...children) => element('g', { role: 'button', tabindex: 0 }, ...children);

function set(target, attributes, text) {
  for (const [name, value] of Object.entries(attributes)) if (target.getAttribute(name) !== `${value}`) target.setAttribute(name, value);
  if (text !== undefined && target.textContent !== text) target.textContent = text;
}

// Gives the element `id` one child per item.
function reconcile(id, items, { key, create, update, remove = child => child.remove() }) {
  const old = new Map([...$(id).querySelectorAll(':scope > :not(.gone)')].map(child => [child.dataset.key, child]));
  items.forEach((item, index) => {
    const name = `${key(item, index)}`, child = old.get(name) ?? $(id).appendChild(create());
    set(child, { 'data-key': name });
    update(child, item, !old.delete(name));
  });
  old.forEach(remove);
}

// Returns the way from one node to another. `at` maps a share of the way to a point, which is `side` to the right of the link.
function route(centres, { from, to }) {
  const [x1, y1] = centres.get(from), [x2, y2] = centres.get(to), length = Math.hypot(x2 - x1, y2 - y1);
  const dx = (x2 - x1) / length, dy = (y2 - y1) / length, rim = Math.min(radiusAmong(centres.size) + 19, length / 2);
  const at = (share, side = LANE) => {
    const along = rim + share * (length - 2 * rim);
    return [x1 + dx * along - dy * side, y1 + dy * along + dx * side];
  };
  return { ends: { x1, y1, x2, y2 }, at, degrees: Math.atan2(dy, dx) * 180 / Math.PI };
}

// Returns the free point that is nearest to `share`, and adds it to `taken`.
function freePoint(way, share, taken) {
  const shares = Array.from({ length: 81 }, (_, step) => share + (step % 2 ? -1 : 1) * step / 80).filter(one => one >= 0 && one <= 1);
  const isFree = ([x, y]) => taken.every(([u, v, space = SPACING]) => Math.hypot(x - u, y - v) >= space);
  const sides = [0, 1, -1, 2, -2, 3, -3].map(lanes => LANE + lanes * SPACING);
  const point = sides.flatMap(side => shares.map(one => way.at(one, side))).find(isFree) ?? way.at(share);
  taken.push(point);
  return point;
}

// Fits the picture to its frame. Returns the centres, evenly spaced on an ellipse, and the top left corner.
function layOut(nodes, hasClient) {
  const { clientWidth, clientHeight } = $('frame'), isCrowded = nodes.length > 9;
  const scale = Math.min(clientWidth / (nodes[1] ? 480 : 320), clientHeight / (isCrowded ? 320 : nodes.length > 3 ? 285 : 235), 1.25);
  const width = clientWidth / scale, height = clientHeight / scale, margin = radiusAmong(nodes.length) + 14;
  const top = margin + (hasClient && nodes.length > 5 ? 34 : 0), room = height - top - margin;
  let points = nodes.map((_, index) => onRing(index, nodes.length, 1000));
  if (isCrowded) points = evenlySpaced(nodes.length, (width - 2 * margin) / room);
  const right = Math.max(1, ...points.map(([x]) => x)), bottom = Math.max(...points.map(([, y]) => y));
  const half = Math.min(width / 2 - margin, isCrowded ? width : room * 1.4);
  const place = ([x, y]) => nodes.length > 1 ? [x / right * half, top + (y + 1000) / (bottom + 1000) * room] : [0, height / 2];
  set($('ring'), { viewBox: `${-width / 2} 0 ${width} ${height}` });
  const middle = top + room / 2;
  const centres = new Map(nodes.map((node, index) => [node.id, node.is_central && isCrowded ? [0, middle] : place(points[index])]));
  return { centres, left: -width / 2, middle };
}

// Returns points of a circle that have equal distances once the circle is stretched to the width `aspect`.
function evenlySpaced(count, aspect) {
  const fine = Array.from({ length: 721 }, (_, index) => onRing(index, 720, 1000));
  let total = 0;
  const lengths = fine.map(([x, y], index) => total += index && Math.hypot((x - fine[index - 1][0]) * aspect, y - fine[index - 1][1]));
  return Array.from({ length: count }, (_, index) => fine[lengths.findIndex(length => length >= total * index / count)]);
}

const arc = share => `${(share ?? 0).toFixed(3)} 2`;

// Lets the timers of these nodes run out, before the page draws the consequences.
async function runOut(ids, duration) {
  const timers = ids.map(id => $('nodes').querySelector(`[data-node="${id}"] .timer`)).filter(Boolean);
  await Promise.allSettled(timers.map(timer => timer.animate({ strokeDasharray: arc(0) }, duration).finished));
}

function drawNodes({ nodes, alerts }, { centres, middle }, chosen, taken) {
  const r = radiusAmong(nodes.length);
  reconcile('nodes', nodes, {
    key: node => `${node.id} ${r}`,
    create: () => control(element('circle', { class: 'halo', r: r * 1.25 }), element('circle', { class: 'body', r }),
      element('circle', { class: 'timer', r: r + 4.5, pathLength: 1 }), element('text', { class: 'name' }), element('text', {}),
      element('text', { y: 20 }), element('g', { class: 'badge' }, element('path', {}), element('text', {}))),
    update(group, { id, state, labels, timer: share, badge: note }) {
      const [, , timer, name, first, second, badge] = group.children, isMarked = alerts.some(alert => alert.nodes.includes(id));
      set(group, { class: isMarked ? `${state} marked` : state, transform: `translate(${centres.get(id)})`, 'data-node': id,
        'aria-pressed': id === chosen?.id && !chosen.sign, 'aria-label': [...new Set([`n${id}`, state, ...labels, note ?? state])].join(', ') });
      set(timer, { 'stroke-dasharray': arc(share) });
      set(name, { y: labels[1] ? -18 : -8 }, `n${id}`);
      set(first, { y: labels[1] ? 2 : 10 }, labels[0]);
      set(second, {}, labels[1] ?? '');
      // Between small nodes, a badge would belong to either, so it points inwards.
      const [x, y] = centres.get(id), angle = Math.atan2(2 * (middle - y), -x);
      const [dx, dy] = r === NODE ? [0, r + 3] : [Math.cos(angle) * (r + 24), Math.sin(angle) * (r + 9)];
      if (note) taken.push(...[-2.5, 0, 2.5].map(side => [x + dx + side * note.length, y + dy]));
      set(badge, { transform: `translate(${dx} ${dy})` });
      set(badge.firstChild, { d: note ? `M${-3 * note.length} 0H${3 * note.length}` : '' });
      set(badge.lastChild, {}, note ?? '');
    },
  });
}

// Draws the client in the corner, with its latest requests and a line to the node of the last one.
function drawClient({ client, key, nodes }, { centres, left, middle }) {
  if (!client) return show('calls');
  const speech = ({ verb, object, status, answer }, index) =>
    element('text', { class: `speech ${status}`, x: left + 52, y: 12 + 18 * index },
      `${verb} ${shortened(object, 8)}`.trim() + (status === 'waiting' ? ' …' : `: ${status === 'failed' ? 'error' : shortened(answer, 8)}`));
  const call = ({ node, status }) => {
    const [x, y] = centres.get(node), bend = [x < 0 && y < middle ? x : left / 4, Math.min(y, middle)];
    return element('path', { class: `call ${status}`, d: `M${left + 50} 46Q${bend} ${x} ${y}` });
  };
  const isCurrent = ({ node, status }) => status !== 'answered' || nodes.find(({ id }) => id === node).state !== 'down';
  show('calls', ...client.slice(-1).filter(isCurrent).map(call), element('circle', { class: 'person', cx: left + 25, cy: 11, r: 8 }),
    element('path', { class: 'person', d: `M${left + 11} 35a14 14 0 0 1 28 0z` }), element('text', { x: left + 25, y: 46 }, 'client'),
    ...client.map(speech), ...key ? [element('text', { x: -left - 62, y: 12 }, `key ${key.bits}`)] : []);
}

function drawLinks(links, centres, taken) {
  reconcile('links', links, {
    key: link => `${link.from}-${link.to}`,
    create: () => control(element('line', { class: 'grip' }), element('line', { class: 'wire' }), element('text', {})),
    update(group, link) {
      const [grip, wire, mark] = group.children, way = route(centres, link), [there, back] = link.cuts, isCut = there || back;
      set(group, { class: isCut ? 'cut' : '', 'data-lines': link.lines ?? '', role: link.lines ? 'button' : 'none',
        tabindex: link.lines ? 0 : -1, 'aria-hidden': !link.lines,
        'aria-label': link.lines ? `${isCut ? 'Heal' : 'Cut'} the link between n${link.from} and n${link.to}` : '' });
      [grip, wire].forEach(line => set(line, way.ends));
      const onWire = { at: (share, side = LANE) => way.at(share, side - LANE) }, place = isCut ? freePoint(onWire, .5, taken) : 0;
      set(mark, { transform: `translate(${place}) rotate(${way.degrees})` }, there && back ? '//' : there ? '↛' : back ? '↚' : '');
    },
  });
}

// While time flows, a message is where the simulator has it. Otherwise it makes room for others, and flies there within `flightMs`.
function drawMessages(messages, centres, chosen, taken, { isFlowing, flightMs, lost }) {
  const isExact = isFlowing && !reducedMotion.matches, crowded = [];
  reconcile('messages', messages.filter(message => centres.has(message.to)), {
    key: message => message.id,
    create: () => control(element('circle', { class: 'halo', r: 15 }), element('path', { class: 'tip', d: 'M7-6 15 0 7 6' }),
      element('circle', { class: 'dot', r: 9.5 }), element('text', { class: 'sign' })),
    update(group, message, isNew) {
      const [, tip, , sign] = group.children, way = route(centres, message), start = isNew ? translate(way.at(0)) : group.style.transform;
      const share = isExact ? message.share : (!reducedMotion.matches && message.share) || .3;
      set(group, { class: message.is_routine ? 'routine' : '', 'data-message': message.id, 'data-end': translate(way.at(1)),
        'aria-pressed': message === chosen, 'aria-label': message.text });
      set(tip, { transform: `rotate(${way.degrees})` });
      set(sign, {}, message.sign);
      group.style.transform = translate(freePoint(way, share, isExact ? crowded[message.from * 100 + message.to] ??= [] : taken));
      const timing = { duration: flightMs, delay: isNew ? flightMs : 0, fill: 'backwards', easing: 'ease-out' };
      if (flightMs) group.animate([{ transform: start, opacity: isNew ? 0 : 1 }, {}], timing);
    },
    remove(group) {
      if (!flightMs || lost.some(({ id }) => `${id}` === group.dataset.key)) return group.remove();
      group.classList.add('gone');
      group.animate({ transform: group.dataset.end }, { duration: flightMs, easing: 'ease-in' }).onfinish = () => group.remove();
    },
  });
}

function drawRing(view, chosen, { isFlowing, flightMs }) {
  const { nodes, links, messages, lost } = view, layout = layOut(nodes, view.client), { centres } = layout;
  const taken = [...centres.values()].map(centre => [...centre, radiusAmong(nodes.length) + 12]);
  drawClient(view, layout);
  drawNodes(view, layout, chosen, taken);
  drawLinks(links, centres, taken);
  drawMessages(messages, centres, chosen, taken, { isFlowing, lost, flightMs: reducedMotion.matches ? 0 : flightMs });
  const crosses = lost.filter(message => centres.has(message.to)).map(message => freePoint(route(centres, message), .2, taken));
  show('lost', ...crosses.map(([x, y]) => element('text', { x, y }, '✕')));
}
