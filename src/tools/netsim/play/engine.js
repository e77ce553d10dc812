// Passes requests to the simulator: the WebAssembly module in the page if there is one, and otherwise netsim play.
const CALL_TIMEOUT_MS = 60000;
const isServed = $('module').textContent.includes('*');
const fromBase64 = text => Uint8Array.from(atob(text), character => character.charCodeAt(0));
let simulator = null;

async function instantiate() {
  const unpacked = new Response(fromBase64($('module').textContent)).body.pipeThrough(new DecompressionStream('gzip'));
  return (await WebAssembly.instantiate(await new Response(unpacked).arrayBuffer())).instance.exports;
}

async function callModule(request) {
  simulator ??= await instantiate();
  const { memory, reserve, answer, address, length } = simulator;
  const bytes = new TextEncoder().encode(request), start = reserve(bytes.length);
  const read = () => new TextDecoder().decode(new Uint8Array(memory.buffer, address(), length()));
  new Uint8Array(memory.buffer).set(bytes, start);
  try {
    answer();
  } catch (trap) {
    simulator = null;
    throw new Error(`An assertion in the simulated code failed: ${read() || trap.message}`);
  }
  return JSON.parse(read());
}

async function callServer(body) {
  try {
    return await (await fetch('call', { method: 'POST', body, signal: AbortSignal.timeout(CALL_TIMEOUT_MS) })).json();
  } catch {
    throw new Error('netsim play does not answer. Start it again to continue this run.');
  }
}

async function call(request) {
  const answer = await (isServed ? callServer : callModule)(JSON.stringify(request));
  if (answer.error) throw new Error(answer.error);
  return answer;
}
