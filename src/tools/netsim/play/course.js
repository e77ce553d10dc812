// Leads through the steps and tasks of the course. The simulator decides whether a task is solved.
const LONGEST_SECONDS = 4, COURSE_STEP_MS = 1000, SOLVED_KEY = 'netsim-play-solved';
const solved = new Set(); // the titles of the chapters
let showsHint = false;

const isTaskOpen = () => !!scene.task && !view.is_solved;
// Clicking a message stops a step before its end.
const isStepPaused = () => !scene.task && !isPlaying && !view.is_at_end;

// A browser can deny the storage. The ticks then last until the page is closed.
function keepSolved() {
  try {
    JSON.parse(localStorage.getItem(SOLVED_KEY) ?? '[]').forEach(chapter => solved.add(chapter));
    localStorage.setItem(SOLVED_KEY, JSON.stringify([...solved]));
  } catch { /* see above */ }
  const chapters = [...Map.groupBy(catalogue.course, one => one.chapter)];
  show('chapters', element('option', { value: '', disabled: '' }, 'Course'), ...chapters.map(([title, [first]], index) =>
    element('option', { value: first.name }, `${solved.has(title) ? '✓ ' : ''}${index + 1}. ${title}`)));
}

// Returns the latest news. A single sentence comes with the one before it, which is often its cause.
const recentNews = () => view.news[1] || !view.history[1] ? view.news : [view.history[1][1], view.history[0][1]];

function nextLabel() {
  if (isTaskOpen()) return view.is_violated ? 'Try again' : isPlaying ? 'Stop' : 'Wait';
  return isStepPaused() ? 'Continue' : scene === catalogue.course.at(-1) ? 'Play freely' : 'Next';
}

function drawCourse() {
  const { task, title, chapter, introduction } = scene, parts = catalogue.course.filter(one => one.chapter === chapter);
  if (view.is_solved && !solved.has(chapter)) {
    solved.add(chapter);
    keepSolved();
  }
  if (!$('chapters').value || view.is_solved) $('chapters').value = parts[0].name;
  show('title', view.is_solved ? `✓ Solved: ${title}` : task ? `Task: ${title}` : title);
  $('title').className = view.is_solved ? 'solved' : '';
  show('introduction', view.is_solved ? task.moral : showsHint ? `Hint: ${task.hint}` : introduction);
  $('real').hidden = !view.is_solved;
  if (task) {
    const place = task.command.startsWith('scripts/') ? 'a checkout or share/doc/netbelt' : 'an empty directory';
    show('real-label', `With real processes, in ${place}:`);
    show('real-command', task.command);
  }
  show('progress', element('span', {}, `${chapter}: `), `${parts.indexOf(scene) + 1} of ${parts.length}`);
  show('next', nextLabel());
  $('hint').hidden = $('skip').hidden = !isTaskOpen();
  set($('hint'), { 'aria-pressed': showsHint });
  set($('previous'), { 'aria-disabled': scene === catalogue.course[0] });
}

function turn(pages) {
  const index = Math.max(catalogue.course.indexOf(scene) + pages, 0);
  return goTo((catalogue.course[index] ?? catalogue.scenes[0]).name);
}

function proceed() {
  if (!isTaskOpen() && !isStepPaused()) return turn(1);
  if (view.is_violated) return turn(0);
  if (scene.task && reducedMotion.matches) return act({ pass: scene.task.wait_ms });
  isPlaying = !isPlaying;
  waitUntil = view.time_ms + (scene.task?.wait_ms ?? Infinity);
  draw();
}

function connectCourse() {
  keepSolved();
  const toggleHint = () => {
    showsHint = !showsHint && isTaskOpen();
    draw();
  };
  const actions = { previous: () => turn(-1), again: () => turn(0), skip: () => turn(1), next: proceed, hint: toggleHint };
  for (const [id, action] of Object.entries(actions)) $(id).onclick = () => request(() => scene.chapter && action());
}
