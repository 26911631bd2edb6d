/**
 * Reads the turns under a session's key by page. It is a run if other agents than the chosen one have turns there.
 *
 * The turns come from the list of memories, and the contexts from the chosen agent's own session.
 */
import { get } from "./api.js";

const TURNS = 100;
/** A longer time without a turn separates two conversations, as in `storage/conversations.py`. */
const LONGEST_SILENCE_MS = 3_600_000;

/**
 * The start of a page: the list's `cursor`, the `position` of the agent's next turn, and of the pages
 * before it the `last` turn, the number of turns (`skipped`), and whether they showed a run.
 */
export const FIRST_PAGE = { cursor: null, position: 0, last: null, skipped: 0, isRun: false };

const timeOf = (each) => Date.parse(each.created_at);

/** Whether `agent` received a context before a turn. A position counts only that agent's turns. */
const precedes = (context, turn, agent) =>
  turn.agent_id === agent ? context.position <= turn.position : timeOf(context) < timeOf(turn);

/** The turns of a page with the contexts between them, and in a run the long silences. */
function arrange(turns, contexts, agent, last, { isRun, isLastPage }) {
  const entries = [];
  let waiting = contexts.filter((each) => !last || !precedes(each, last, agent));
  const place = (due) => {
    entries.push(...due.map((context) => ({ key: `${context.position} ${context.created_at}`, context })));
    waiting = waiting.filter((each) => !due.includes(each));
  };
  for (const turn of turns) {
    const due = waiting.filter((each) => precedes(each, turn, agent));
    const silence = last ? timeOf(turn) - timeOf(last) : 0;
    if (isRun && silence > LONGEST_SILENCE_MS) {
      // A context belongs to the conversation that is nearer in time.
      place(due.filter((each) => timeOf(each) < timeOf(last) + silence / 2));
      entries.push({ key: `before ${turn.id}`, silence });
    }
    place(due.filter((each) => waiting.includes(each)));
    entries.push({ key: turn.id, turn });
    last = turn;
  }
  if (isLastPage) place(waiting);
  return entries;
}

/** A page with its `entries`, the agent's `own` session if it has one, and the start of the `next` page. */
export async function loadPage(owner, project, session, start) {
  const agent = owner.agent_id;
  const { memories, nextCursor: cursor } = await get("/api/memories", {
    ...owner,
    ...(owner.user_id && { include_general: false }),
    sequence: session,
    source_type: "turn",
    cursor: start.cursor,
    limit: TURNS,
  });
  // Not a filter of the request, which would refuse a name that two projects have.
  const turns = memories.filter((turn) => !project || turn.project === project);
  const positions = turns.filter((turn) => turn.agent_id === agent).map((turn) => turn.position);
  const isRun = start.isRun || positions.length < turns.length;
  // One turn more, for the contexts that the agent received after its last turn on this page.
  const wanted = { ...owner, session, position: start.position, limit: positions.length + 1 };
  const own = await get("/api/sessions/transcript", wanted).catch((fault) => {
    if (isRun && fault.code === "not_found") return null;
    throw fault;
  });
  const next = cursor && {
    cursor,
    position: Math.max(start.position - 1, ...positions) + 1,
    last: turns.at(-1) || start.last,
    skipped: start.skipped + turns.length,
    isRun,
  };
  const entries = arrange(turns, own?.contexts || [], agent, start.last, { isRun, isLastPage: !next });
  return { own, isRun, entries, count: turns.length, next };
}
