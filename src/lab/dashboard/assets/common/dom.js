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

/** The key or position for which each node was made. @type {WeakMap<Node, string>} */
const identities = new WeakMap();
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
 * Makes the children of `parent` match `children`.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function render(parent, ...children) {
  /** @type {Map<unknown, ChildNode>} */
  const old = new Map([...parent.childNodes].map((node) => [identities.get(node) ?? node, node]));
  const nodes = flatten(children).flatMap((child, position) => {
    if (child === null) return [];
    const isText = typeof child === "string";
    const identity = isText ? `#${position}` : `${child.tag} ${child.props.key ?? `#${position}`}`;
    const node =
      old.get(identity) ?? (isText ? document.createTextNode("") : create(child.tag, parent));
    old.delete(identity);
    identities.set(node, identity);
    if (!isText) update(/** @type {HTMLElement} */ (node), child);
    else if (node.nodeValue !== child) node.nodeValue = child;
    return [node];
  });
  for (const node of old.values()) node.remove();
  let next = parent.firstChild;
  for (const node of nodes) {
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
