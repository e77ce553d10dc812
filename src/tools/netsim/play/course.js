// Leads through the steps and tasks of the course. The simulator decides whether a task is solved.
const LONGEST_SECONDS = 4, COURSE_STEP_MS = 1000, SHORT_CAPTION = 170, SOLVED_KEY = 'netsim-play-solved';
const solved = new Set(); // the titles of the chapters
let showsHint = false;

const isOverview = () => document.body.classList.contains('overview');
const isTaskOpen = () => !!scene.task && !view.is_solved;
// Clicking a message stops a step before its end.
const isStepPaused = () => !scene.task && !isPlaying && !view.is_at_end;

// A browser can deny the storage. The ticks then last until the page is closed.
function keepSolved() {
  try {
    JSON.parse(localStorage.getItem(SOLVED_KEY) ?? '[]').forEach(chapter => solved.add(chapter));
    localStorage.setItem(SOLVED_KEY, JSON.stringify([...solved]));
  } catch { /* see above */ }
}

function showOverview() {
  const chapters = [...Map.groupBy(catalogue.course, one => one.chapter)];
  show('chapters', ...chapters.map(([title, parts], index) => element('li', { class: solved.has(title) ? 'solved' : '' },
    element('a', { class: 'card', href: `#${parts[0].name}` }, element('strong', {}, `${index + 1}. ${title}`),
      element('small', {}, solved.has(title) ? '✓ solved' : `${parts.length} steps`), element('span', {}, parts[0].summary)))));
  const open = catalogue.course.find(one => !solved.has(one.chapter));
  set($('begin'), { href: `#${(open ?? catalogue.scenes[0]).name}` }, !open ? 'Play freely' : solved.size ? 'Continue' : 'Start the course');
  for (const menu of document.querySelectorAll('nav select')) menu.value = '';
  document.body.classList.add('overview');
  isPlaying = false;
}

// Returns the latest news, together with the moment before if both are short. That moment is often the cause.
function recentNews() {
  const [since] = view.history[view.news.length] ?? [];
  const both = view.history.filter(([ms]) => ms >= since).map(([, text]) => text).reverse();
  return both.length && paragraph(both).length < SHORT_CAPTION ? both : view.news;
}

function nextLabel() {
  if (isTaskOpen()) return isOver(view) ? 'Try again' : isPlaying ? 'Stop' : 'Wait';
  return isStepPaused() ? 'Continue' : scene === catalogue.course.at(-1) ? 'Finish' : 'Next';
}

function drawCourse() {
  const { task, title, chapter, introduction } = scene, parts = catalogue.course.filter(one => one.chapter === chapter);
  if (view.is_solved && !solved.has(chapter)) {
    solved.add(chapter);
    keepSolved();
  }
  show('title', view.is_solved ? `✓ Solved: ${title}` : task ? `Task: ${title}` : title);
  $('title').className = view.is_solved ? 'solved' : '';
  show('introduction', view.is_solved ? task.moral : showsHint ? `Hint: ${task.hint}` : introduction);
  $('real').hidden = !view.is_solved;
  show('real-command', task?.command ?? '');
  show('progress', isPlaying && !task ? '▸ ' : '', element('span', {}, `${chapter}: `),
    `${parts.indexOf(scene) + 1}/${parts.length}`);
  show('next', nextLabel());
  $('hint').hidden = $('skip').hidden = !isTaskOpen();
  set($('hint'), { 'aria-pressed': showsHint });
}

function turn(pages) {
  return goTo(catalogue.course[catalogue.course.indexOf(scene) + pages]?.name ?? '');
}

function proceed() {
  if (!isTaskOpen() && !isStepPaused()) return turn(1);
  if (isOver(view)) return turn(0);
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
  for (const [id, action] of Object.entries(actions)) {
    $(id).onclick = () => {
      // A click on Wait must not turn the page if the task ends while the click is queued, or just before it.
      const wasWaiting = id === 'next' && (isTaskOpen() && !isOver(view) || $('next').getAnimations().length > 0);
      request(() => scene.chapter && !isOverview() && !(wasWaiting && isOver(view)) && action());
    };
  }
}
