// Describes elements as data, and updates the document to match. Text is only ever set as text,
// and elements are reused, which keeps focus, scroll positions and what the user has typed.

/**
 * Attributes, and: `key` (identifies an element among its siblings), `style` (CSS properties) and
 * `on…` (handlers). False, null and undefined leave an attribute out.
 * @typedef {Record<string, unknown>} Props
 * @typedef {{tag: string, props: Props, children: Child[]}} Description
 * @typedef {Description | string | number | false | null | undefined | Children} Child
 * @typedef {Child[]} Children
 */

const SVG = "http://www.w3.org/2000/svg";

/**
 * The children that each element was last given, with the key or position of each. The document can
 * differ, because a browser's translator rewrites text nodes or replaces them with elements.
 * @type {WeakMap<Element, {identity: string, node: ChildNode, text: string | null}[]>}
 */
const rendered = new WeakMap();
/** @type {WeakMap<Node, Props>} */
const applied = new WeakMap();

/**
 * @param {string} selector A tag and its classes, as "button.primary".
 * @param {Props | null} [props]
 * @param {Child[]} children
 * @returns {Description}
 */
export function h(selector, props, ...children) {
  const [tag, ...classes] = selector.split(".");
  return {
    tag,
    props: classes.length ? { class: classes.join(" "), ...props } : (props ?? {}),
    children,
  };
}

/**
 * Returns an element of index.html.
 * @param {string} id
 */
export function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/** @param {Child} child @returns {(Description | string | null)[]} */
function flatten(child) {
  if (Array.isArray(child)) return child.flatMap(flatten);
  if (typeof child === "number") return [String(child)];
  return [child || null];
}

/**
 * Makes the children of `parent` match `children`. A translation stays until they change.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function render(parent, ...children) {
  const before = rendered.get(parent);
  const old = new Map(before?.map(({ identity, node }) => [identity, node]));
  const entries = flatten(children).flatMap((child, position) => {
    if (child === null) return [];
    const isText = typeof child === "string";
    const identity = isText ? `#${position}` : `${child.tag} ${child.props.key ?? `#${position}`}`;
    const node =
      old.get(identity) ?? (isText ? document.createTextNode("") : create(child.tag, parent));
    old.delete(identity);
    if (!isText) update(/** @type {HTMLElement} */ (node), child);
    return [{ identity, node, text: isText ? child : null }];
  });
  const isUnchanged =
    before?.length === entries.length &&
    entries.every(
      ({ node, text }, i) =>
        node === before[i].node &&
        (text === null ? parent.contains(node) : text === before[i].text),
    );
  if (isUnchanged) return;

  // A translator moves words between the parts of a sentence, so all parts are restored together.
  rendered.set(parent, entries);
  const kept = new Set(entries.map(({ node }) => node));
  for (const node of [...parent.childNodes]) if (!kept.has(node)) node.remove();
  let next = parent.firstChild;
  for (const { node, text } of entries) {
    if (node.nodeValue !== text) node.nodeValue = text;
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/**
 * Renders `content`, and hides `parent` if there is none.
 * @param {HTMLElement} parent
 * @param {Child} content
 */
export function renderOrHide(parent, content) {
  parent.hidden = !content;
  render(parent, content);
}

/** @param {string} tag @param {Element} parent */
function create(tag, parent) {
  return tag === "svg" || parent.namespaceURI === SVG
    ? document.createElementNS(SVG, tag)
    : document.createElement(tag);
}

/** @param {HTMLElement} element @param {Description} description */
function update(element, description) {
  const before = applied.get(element) ?? {};
  applied.set(element, description.props);
  for (const name of Object.keys({ ...before, ...description.props })) {
    const value = description.props[name];
    if (value === before[name] || name === "key") continue;
    if (name.startsWith("on")) Reflect.set(element, name, value);
    else if (name === "style") {
      // The content security policy forbids style attributes, but not the object model.
      for (const [property, text] of Object.entries(value ?? {}))
        element.style.setProperty(property, text ?? null);
    } else if (value === false || value === null || value === undefined)
      element.removeAttribute(name);
    else element.setAttribute(name, value === true ? "" : String(value));
  }
  render(element, description.children);
}
