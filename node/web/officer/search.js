/**
 * The search for what is written about a person, as `mnemesh subject search --whole` does it: this
 * node first, and then each member through this node. Names and texts travel in request bodies only.
 *
 * The result for a node has its `id` and `name`, its `matches`, and a `state`:
 * searching, searched, partial (it has projects that this node is not in), cut (too many matches),
 * refused (it does not allow searches) or failed, with the `fault`.
 */
import { post } from "../api.js";
import { short } from "../parts.js";

export const MOST_MATCHES = 10_000; // of one node; nobody can review more
/** A member's refusal names the setting that would allow the search. */
const SETTING = "erasure.officer_nodes";

/** A claim of the knowledge graph need not have the name of its entity in its text. */
function conditionsFor(names) {
  const entities = names.filter((name) => !name.includes(",")); // the node would split an address at its commas
  return { words: names, entity: entities.length ? entities : undefined, whole: true };
}

/**
 * Search one node, which is this one without `member`. `report` gets the result so far, and ends
 * the search by returning false. The result of this node also lists the `members`.
 */
export async function searchNode(names, member, report) {
  let node = { ...member, isOwn: !member, state: "searching", matches: [], fault: null };
  let cursor;
  try {
    while (report(node)) {
      const page = await post("/api/subjects/search", { ...conditionsFor(names), node_id: member?.id, cursor });
      const matches = [...node.matches, ...page.memories];
      const members = page.not_searched.map(({ node_id: id, name, address }) => ({ id, name: name || short(id), address }));
      node = { ...node, id: page.node_id, name: page.node_name || short(page.node_id), matches, members, otherProjects: page.other_projects };
      cursor = page.nextCursor;
      if (!cursor) return { ...node, state: page.other_projects ? "partial" : "searched" };
      if (matches.length >= MOST_MATCHES) return { ...node, state: "cut" };
    }
    return node;
  } catch (fault) {
    if (!member) throw fault;
    return { ...node, state: fault.message.includes(SETTING) ? "refused" : "failed", fault };
  }
}

/** A memory that two members report is listed for each, since one of the reports may be false. */
export const keyOf = (match) => `${match.node_id}/${match.id}`;

/** A text in the form in which names and filters are compared. */
export const folded = (text) => text.normalize().toLowerCase();

/** Whether a match was found by this line of the search. */
export const isFoundBy = (match, name) => match.matched.some((reason) => folded(reason).endsWith(`: ${folded(name)}`));

/** A fault's message without its full stop, and without the advice to run a command that officers may not use. */
export const causeOf = (fault) => fault.message.replace(/; see `mnemesh members`$|\.$/, "");

/** The matches of all nodes, oldest first. A member's memory with a copy here is listed once. */
export function mergeMatches([own, ...members]) {
  const here = new Set(own.matches.map((each) => each.id));
  const others = members.flatMap((node) => node.matches.filter((each) => !here.has(each.id)));
  return [...own.matches, ...others].sort((a, b) => a.created_at.localeCompare(b.created_at) || a.id.localeCompare(b.id));
}

/** The unticked matches that an erasure of the ticked ones takes along, directly or through each other. */
export function takenAlong(matches, ticked) {
  const erased = new Set(ticked.map((each) => each.id));
  const along = [];
  for (;;) {
    const further = matches.filter((each) => !erased.has(each.id) && each.goes_with?.some((id) => erased.has(id)));
    if (!further.length) return along;
    along.push(...further);
    for (const { id } of further) erased.add(id);
  }
}

const hasAnswered = (node) => ["searched", "partial", "cut"].includes(node.state);

/** The fields of `erase_selection` for these matches. A copy is also listed with its home, if that answered. */
export function selectionFields(matches, nodes) {
  const answering = new Set(nodes.filter((node) => !node.isOwn && hasAnswered(node)).map((node) => node.id));
  const here = matches.filter((each) => !each.elsewhere).map((each) => each.id);
  const byHome = Map.groupBy(matches.filter((each) => each.elsewhere || answering.has(each.node_id)), (each) => each.node_id);
  const elsewhere = [...byHome].map(([home, theirs]) => ({ node_id: home, memories: theirs.map((each) => each.id) }));
  return {
    memories: here.length ? here : undefined,
    elsewhere: elsewhere.length ? elsewhere : undefined,
    not_searched: nodes.filter((node) => node.state !== "searched").map((node) => node.id),
  };
}

/** The file that `mnemesh subject search --whole -o` writes, with only these matches. */
export function listFile(names, matches, nodes) {
  const nodeLine = (node) => ({
    kind: "node",
    node_id: node.id,
    address: node.address ?? null,
    name: node.name,
    ...(["searched", "partial"].includes(node.state)
      ? { searched: true, other_projects: node.otherProjects }
      : { searched: false, why: node.fault?.message ?? `it has more than ${MOST_MATCHES} matches` }),
  });
  const lines = [{ kind: "search", conditions: conditionsFor(names) }, ...matches, ...nodes.map(nodeLine)];
  return new Blob(lines.map((line) => `${JSON.stringify(line)}\n`));
}

/** A list in pieces of at most `size` items. */
export const inPieces = (items, size) =>
  Array.from({ length: Math.ceil(items.length / size) }, (_, index) => items.slice(index * size, (index + 1) * size));
