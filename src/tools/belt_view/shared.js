// The drawing that belt-view and netsim play share. Texts enter the document only as text nodes, never as markup.
const SYMBOLS = new Map(Object.entries({ leader: '\u2605', follower: '\u25CF', learner: '\u25CB', candidate: '\u25C6',
  leaving: '\u25BD', paused: '\u2016', halted: '\u25A0', down: '\u2715' }));
const $ = id => document.getElementById(id);

function element(name, attributes, ...children) {
  const isSvg = ['g', 'circle', 'line', 'path', 'text'].includes(name);
  const made = isSvg ? document.createElementNS($('ring').namespaceURI, name) : document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  made.append(...children);
  return made;
}

// Changes the document only if the content differs, so that the user can select text.
function show(id, ...children) {
  const next = $(id).cloneNode();
  next.append(...children);
  if (!next.isEqualNode($(id))) $(id).replaceChildren(...next.childNodes);
}

// Returns the centre of a node, clockwise from the top of the ring.
function onRing(index, count, radius) {
  const angle = 2 * Math.PI * index / count;
  return count > 1 ? [Math.round(radius * Math.sin(angle)), Math.round(-radius * Math.cos(angle))] : [0, 0];
}
