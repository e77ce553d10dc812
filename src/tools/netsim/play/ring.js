// Draws the nodes, the links and the messages. Elements outlive a frame, so that they keep the focus and can be clicked while they move.
const RADIUS = 170, NODE = 40, RIM = NODE + 19, LANE = 11, SPACING = 21, FLIGHT_MS = 350;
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
  const dx = (x2 - x1) / length, dy = (y2 - y1) / length;
  const at = (share, side = LANE) => {
    const along = RIM + share * (length - 2 * RIM);
    return [x1 + dx * along - dy * side, y1 + dy * along + dx * side];
  };
  return { ends: { x1, y1, x2, y2 }, at, degrees: Math.atan2(dy, dx) * 180 / Math.PI };
}

// Returns the free point that is nearest to `share`, and adds it to `taken`.
function freePoint(way, share, taken) {
  const shares = Array.from({ length: 81 }, (_, step) => share + (step % 2 ? -1 : 1) * step / 80).filter(one => one >= 0 && one <= 1);
  const isFree = ([x, y]) => taken.every(([u, v]) => Math.hypot(x - u, y - v) >= SPACING);
  const point = [LANE, LANE + SPACING].flatMap(side => shares.map(one => way.at(one, side))).find(isFree) ?? way.at(share);
  taken.push(point);
  return point;
}

function drawNodes(nodes, centres, chosen) {
  reconcile('nodes', nodes, {
    key: node => node.id,
    create: () => control(element('circle', { class: 'halo', r: NODE + 10 }), element('circle', { class: 'body', r: NODE }),
      element('circle', { class: 'timer', r: NODE + 4.5, pathLength: 1 }),
      element('text', { class: 'name', y: -16 }), element('text', { y: 4 }), element('text', { y: 20 })),
    update(group, node) {
      const [, , timer, name, role, term] = group.children;
      set(group, { class: node.state, transform: `translate(${centres.get(node.id)})`, 'data-node': node.id,
        'aria-pressed': node === chosen, 'aria-label': `n${node.id}, ${node.state}, term ${node.term}` });
      set(timer, { 'stroke-dasharray': `${(node.timer ?? 0).toFixed(reducedMotion.matches ? 1 : 3)} 2` });
      set(name, {}, `n${node.id}`);
      set(role, {}, node.state);
      set(term, {}, `term ${node.term}`);
    },
  });
}

function drawLinks(links, centres, taken) {
  reconcile('links', links, {
    key: link => `${link.from}-${link.to}`,
    create: () => control(element('line', { class: 'grip' }), element('line', { class: 'wire' }), element('text', {})),
    update(group, link) {
      const [grip, wire, mark] = group.children, way = route(centres, link), [there, back] = link.cuts, isCut = there || back;
      set(group, { class: isCut ? 'cut' : '', 'data-lines': link.lines,
        'aria-label': `${isCut ? 'Heal' : 'Cut'} the link between n${link.from} and n${link.to}` });
      [grip, wire].forEach(line => set(line, way.ends));
      set(mark, { transform: `translate(${way.at(.5, 0)}) rotate(${way.degrees})` }, there && back ? '//' : there ? '↛' : back ? '↚' : '');
      if (isCut) taken.push(way.at(.5, 0));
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

function drawRing({ nodes, links, messages, lost }, chosen, { isFlowing, flightMs }) {
  const centres = new Map(nodes.map((node, index) => [node.id, onRing(index, nodes.length, RADIUS)])), taken = [];
  const heights = [...centres.values()].map(([, y]) => y);
  set($('ring'), { viewBox: `-230 -222 460 ${Math.max(...heights) + 274}` });
  drawNodes(nodes, centres, chosen);
  drawLinks(links, centres, taken);
  drawMessages(messages, centres, chosen, taken, { isFlowing, lost, flightMs: reducedMotion.matches ? 0 : flightMs });
  const crosses = lost.filter(message => centres.has(message.to)).map(message => freePoint(route(centres, message), .2, taken));
  show('lost', ...crosses.map(([x, y]) => element('text', { x, y }, '✕')));
}
