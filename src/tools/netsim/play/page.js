// Turns clicks and the passing of time into requests. The simulator decides everything else.
const END = 2 ** 52, STEP_MS = 2200, MAX_FRAME_MS = 100, MAX_FILE_BYTES = 1 << 20;
const PROTOCOLS = new Map([['raft', 'Raft'], ['bully', 'Bully'], ['replica', 'replica-node'], ['dht', 'DHT']]);
const BUILD_BUGS = 'To get the bugs, run scripts/play.sh in a checkout';
const [tab] = crypto.getRandomValues(new Uint32Array(1));
let catalogue, scene, setup, view;
let end = 1; // the last position of the script
let pace = 0; // simulated milliseconds in a real second, in the course
let waitUntil = Infinity; // the simulated time at which Wait ends
let lessonScript = null; // differs from the view's script once the user has interfered
let choice = {}; // the id of the selected `node`, and of the selected `message`
let signs = new Map(); // the signs that have appeared on messages, with their meanings
let isPlaying = false, lastFrame = 0, unspentMs = 0;
let queue = Promise.resolve(), pending = 0, interruptions = 0;

const isLessonOver = () => view.is_at_end && view.script === lessonScript;
const isFlowing = () => isPlaying && (view.flows || view.is_at_end);
const protocolOf = name => name.split(/[-.]/)[0];
const speed = () => scene.chapter ? 1 : Number($('speed').value);
const menuOf = ({ bug, chapter, conclusion }) => chapter ? null : !conclusion ? 'free' : bug ? 'rules' : 'lessons';

function draw(flightMs = 0) {
  if (isOverview()) return;
  const picked = view.messages.find(({ id, sign }) => id === choice.message || sign === choice.sign && !isPlaying)
    ?? view.nodes.find(({ id }) => id === choice.node);
  const leaders = view.nodes.filter(node => node.state === 'leader').sort((one, other) => other.term - one.term);
  const first = state => view.nodes.find(node => node.state === state);
  const isWatching = view.script === lessonScript || isOver(view);
  const chosen = picked ?? (isWatching ? null : leaders[0] ?? first('holder') ?? first('follower') ?? view.nodes[0]);
  const conclusion = isLessonOver() && !view.is_violated && scene.conclusion;
  view.messages.forEach(({ sign, meaning }) => signs.set(sign, meaning));
  if (scene.chapter) drawCourse();
  $('guide').classList.toggle('over', !scene.chapter && view.is_violated);
  drawLegend(view, signs);
  drawActions(view, chosen, picked && (!scene.task || !!picked.sign));
  drawState(view);
  const isQuiet = !view.step.length && !conclusion && !view.is_violated;
  const isExplained = !!scene.chapter && (!isTaskOpen() || view.at === view.beginning);
  drawStory(view, scene.chapter ? recentNews() : isFlowing() || isQuiet ? view.news : view.step, { conclusion, isExplained });
  $('sentence').classList.toggle('steady', isFlowing());
  drawRing(view, chosen, { isFlowing: isFlowing(), flightMs }); // last, because the texts decide its size
  drawScript(view);
  show('play', isPlaying ? 'Pause' : 'Play');
  show('clock', seconds(view.time_ms));
  set($('back'), { 'aria-disabled': view.at <= Math.max(view.beginning, 1) });
  ['play', 'forward'].forEach(id => set($(id), { 'aria-disabled': view.is_violated }));
  if (pending <= 1) Object.assign($('slider'), { min: Math.max(view.beginning, 1), max: end, value: view.at });
}

function drawScene() {
  const prefix = scene.conclusion ? `${PROTOCOLS.get(setup.protocol)}: ` : '';
  show('title', prefix + scene.title);
  show('introduction', scene.introduction);
  $('title').className = '';
  $('real').hidden = true;
  $('course').hidden = !scene.chapter;
  $('transport').hidden = $('command').hidden = !!scene.chapter;
  for (const menu of document.querySelectorAll('nav select')) menu.value = menu.id === menuOf(scene) ? scene.name ?? '' : '';
  const bug = scene.bug ?? setup.bug;
  $('bug').hidden = !bug;
  $('explore').hidden = !setup.bug || !scene.conclusion;
  Object.assign($('broken'), { checked: !!setup.bug, hidden: !catalogue.has_bugs, disabled: !catalogue.has_bugs });
  show('bug-name', catalogue.has_bugs ? 'Break the rule' : `The rule holds here. ${BUILD_BUGS}, and reload.`);
}

// Runs tasks one after the other. A failed task leaves the view as it was.
function enqueue(task) {
  pending++;
  queue = queue.then(task).catch(error => {
    isPlaying = false;
    show('error', error.message);
    if (view) [drawScene, draw].forEach(redraw => redraw());
  }).finally(() => pending--);
}

// A long replay takes many calls, between which the browser draws and takes clicks.
async function ask(play) {
  const before = interruptions;
  let answer = await call({ play });
  while (answer.again) {
    show('clock', `${seconds(answer.time_ms)}… Esc stops`);
    await new Promise(resolve => setTimeout(resolve));
    if (interruptions !== before) throw new Error('The replay was stopped.');
    answer = await call(answer.again);
  }
  return answer;
}

async function act(action, at = view.at) {
  const next = await ask({ setup, script: view.script, at, action }), haste = Math.max(speed(), pending);
  if ((action === 'forward' || action.lines) && !reducedMotion.matches) await runOut(next.expired, RUN_OUT_MS / haste);
  if (isOver(next)) choice = {};
  if (isOver(next) && scene.task && !reducedMotion.matches) $('next').animate({ opacity: [.2, 1] }, COURSE_STEP_MS);
  view = next;
  if (view.is_at_end) end = view.at;
  if (isOver(view) || isLessonOver() || view.time_ms >= waitUntil) isPlaying = false;
  draw(action === 'forward' ? FLIGHT_MS / haste : 0);
  if (view.is_solved) await linkToRun();
}

// Queues a task of the user, which dismisses the last error and link.
function request(task) {
  enqueue(() => {
    show('error');
    $('link').hidden = true;
    return task();
  });
}

function move(action, position = () => view.at) {
  isPlaying = false;
  request(() => act(action === 'back' && view.at <= view.beginning ? 'show' : action, position()));
}

// Plays the whole script first, to find its mistakes and its length. A lesson or a moving step then returns to its beginning.
async function load(next, bug, script = next.script) {
  const protocol = next.protocol ?? protocolOf(next.name), isStep = next.chapter && !next.task;
  const play = { setup: { tab, protocol, bug, scene: next.name }, script, action: 'show' };
  const last = await ask({ ...play, at: END });
  view = next.conclusion || isStep && !reducedMotion.matches ? await ask({ ...play, at: last.beginning }) : last;
  [scene, setup, end, choice, signs, unspentMs] = [next, play.setup, last.at, { ...next.focus }, new Map(), 0];
  if (isStep && !view.flows) unspentMs = COURSE_STEP_MS / 2;
  lessonScript = next.conclusion || isStep ? view.script : null;
  isPlaying = next.chapter ? !view.is_at_end : !!next.name && !next.conclusion && !reducedMotion.matches;
  pace = next.chapter ? (next.task?.wait_ms ?? last.time_ms - view.time_ms) / LONGEST_SECONDS : 0;
  waitUntil = Infinity;
  showsHint = false;
  $('value').value = 'x';
  document.body.classList.remove('overview');
  drawScene();
  draw();
}

function loadScene(name, bug) {
  const next = [...catalogue.course, ...catalogue.scenes].find(one => one.name === name);
  if (!next) throw new Error('This link is damaged: it names no lesson.');
  if (next.bug && catalogue.bugs_page) return location.replace(`${catalogue.bugs_page}#${name}`);
  return load(next, bug ?? (catalogue.has_bugs ? next.bug : null));
}

function goTo(name) {
  if (location.hash !== `#${name}`) history.pushState(null, '', `#${name}`);
  return loadLink();
}

// The first line of a saved script names its protocol and its bug.
function loadScript(script, title) {
  const [, bug, named] = script.match(/^# (?:NETBELT_MUTANT=(\S+) )?netsim (\S+) --script/) ?? [];
  const protocol = named ?? (PROTOCOLS.has(protocolOf(title)) ? protocolOf(title) : setup.protocol);
  return load({ protocol, script, title, bug, introduction: `Go back to watch this run of ${PROTOCOLS.get(protocol)}, or play on from its end.` }, bug);
}

// A link is empty for the overview, or it is #SCENE, #run=SCRIPT or #TASK&run=SCRIPT.
function loadLink() {
  if (!location.hash) return showOverview();
  const [, name, encoded] = location.hash.match(/^#(?:(.*)&)?run=(.*)/) ?? [];
  if (encoded === undefined) return loadScene(location.hash.slice(1));
  let script = '';
  try {
    script = new TextDecoder('utf-8', { fatal: true }).decode(fromBase64(encoded));
  } catch { /* reported below */ }
  if (!/\nhash \w{16}\n$/.test(script)) throw new Error('This link is damaged or incomplete. Copy all of it.');
  const task = catalogue.course.find(one => one.task && one.name === name);
  return task ? load(task, null, script) : loadScript(script, 'A shared run');
}

function switchTo(loader) {
  interruptions++;
  request(loader);
}

const saved = async () => (await ask({ setup, script: view.script, at: view.at, action: 'save' })).saved;

async function linkToRun() {
  const encoded = btoa(String.fromCharCode(...new TextEncoder().encode(await saved())));
  history.replaceState(null, '', `#${scene.task ? `${scene.name}&` : ''}run=${encoded}`);
}

function addLines(template) {
  const value = $('value').value.trim().replace(/[\s#]/g, '_') || 'x';
  if (template.includes('VALUE') && /^[a-z]$/.test(value)) $('value').value = value === 'z' ? 'a' : String.fromCharCode(value.charCodeAt(0) + 1);
  request(() => act({ lines: template.replace('VALUE', () => value) }));
}

function activate(target) {
  const { node, message, lines } = target.closest('[data-key], [data-lines]')?.dataset ?? {};
  if (lines && target.ariaDisabled !== 'true') {
    // The panel stays with its node, also if the click ends that node's leadership.
    choice.node ??= Number($('nodes').querySelector('[aria-pressed=true]')?.dataset.node) || undefined;
    addLines(lines);
  }
  if (node) choice = { node: Number(node) };
  if (message) [choice, isPlaying] = [{ node: choice.node, message: Number(message) }, false];
  if (node || message) draw();
}

function onFrame(now) {
  requestAnimationFrame(onFrame);
  if (pending) return;
  unspentMs += isPlaying ? Math.min(now - lastFrame, MAX_FRAME_MS) * speed() : 0;
  lastFrame = now;
  if (isFlowing()) {
    const rate = Math.max(view.pace_ms, pace) / 1000, pass = Math.min(Math.floor(unspentMs * rate), waitUntil - view.time_ms);
    unspentMs -= pass / rate;
    if (pass > 0) enqueue(() => act({ pass }));
  } else if (isPlaying && unspentMs >= (scene.chapter ? COURSE_STEP_MS : view.script === lessonScript ? STEP_MS : 2 * FLIGHT_MS)) {
    unspentMs = 0;
    enqueue(() => act('forward'));
  }
}

function onKey(event) {
  const { key, target } = event;
  if (key === 'Escape') interruptions++;
  if (event.altKey || event.ctrlKey || event.metaKey || isOverview()) return;
  // A menu keeps the focus after a choice, and would take these arrows for the next choice.
  if (target.matches('select, #broken') && (key === 'ArrowLeft' || key === 'ArrowRight')) target.blur();
  else if (target.matches('input, select, pre, ul, #scroller')) return;
  const buttons = scene.chapter ? ['previous', 'next', 'again'] : ['back', 'forward', 'restart', !target.matches('button') && 'play'];
  const button = buttons[['ArrowLeft', 'ArrowRight', 'Home', ' '].indexOf(key)];
  if (target.matches('g') && (key === 'Enter' || key === ' ')) activate(target);
  else if (button && !(event.repeat && scene.task)) $(button).click();
  else return;
  event.preventDefault();
}

function connectControls() {
  document.onkeydown = onKey;
  onresize = () => draw();
  // The second click of a double click would hit the button that has replaced the first.
  document.onclick = ({ target, detail }) => {
    if (detail < 2 || !target.closest('#faults')) activate(target);
  };
  // A message would move away before the click is complete.
  $('messages').onpointerdown = event => activate(event.target);
  $('play').onclick = () => request(() => {
    isPlaying = !isPlaying && !view.is_violated;
    unspentMs = isFlowing() ? 0 : STEP_MS;
    draw();
  });
  $('forward').onclick = () => move('forward');
  $('back').onclick = () => move('back');
  $('restart').onclick = () => scene.conclusion ? switchTo(() => load(scene, setup.bug)) : move('show', () => view.beginning);
  $('slider').oninput = () => {
    const at = Number($('slider').value), own = ++interruptions;
    move('show', () => own === interruptions ? at : view.at);
  };
  $('command').onkeydown = ({ key, target }) => {
    if (key === 'Enter' && target.value.trim()) request(() => act({ lines: target.value }).then(() => target.value = ''));
  };
}

function connectScenes() {
  for (const one of catalogue.scenes) {
    const menu = $(menuOf(one)), label = PROTOCOLS.get(protocolOf(one.name));
    if (menu.lastChild.label !== label) menu.append(element('optgroup', { label }));
    menu.lastChild.append(element('option', { value: one.name }, one.title));
  }
  if (!catalogue.has_bugs && !catalogue.bugs_page) $('rules').firstChild.after(element('option', { disabled: '' }, BUILD_BUGS));
  for (const menu of document.querySelectorAll('nav select')) menu.onchange = ({ target: { value } }) => switchTo(() => goTo(value));
  onhashchange = () => switchTo(loadLink);
  $('broken').onchange = ({ target: { checked } }) => switchTo(() => {
    const bug = scene.bug ?? setup.bug, script = scene.script.replace(/^hash .*\n/m, '');
    return load({ ...scene, bug, script }, checked ? bug : null);
  });
  // The last free scene of each protocol has the options under which its rules matter.
  $('explore').onclick = () => switchTo(() =>
    loadScene(catalogue.scenes.findLast(one => !one.conclusion && protocolOf(one.name) === setup.protocol).name, setup.bug));
}

function connectFiles() {
  $('save').onclick = () => request(async () => {
    const href = `data:application/octet-stream,${encodeURIComponent(await saved())}`;
    element('a', { href, download: `${setup.protocol}-played.netsim` }).click();
  });
  $('share').onclick = () => request(async () => {
    await linkToRun();
    Object.assign($('link'), { hidden: false, value: location.href }).select();
    $('link').scrollIntoView({ block: 'nearest' });
  });
  $('open').onclick = () => $('file').click();
  $('file').onchange = ({ target: { files: [file] } }) => file && switchTo(async () => {
    const script = await file.slice(0, MAX_FILE_BYTES).text();
    $('file').value = '';
    await loadScript(script, file.name);
  });
}

enqueue(async () => {
  catalogue = await call('catalogue');
  connectCourse();
  await loadScene(catalogue.course[0].name);
  [connectControls, connectScenes, connectFiles].forEach(connect => connect());
  requestAnimationFrame(onFrame);
  await loadLink();
});
