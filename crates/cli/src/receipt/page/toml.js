
// TOML, for policies and cluster files. Both have passed the nodes' strict parser, so this one need not detect every error.

const ESCAPES = { b: "\b", t: "\t", n: "\n", f: "\f", r: "\r", e: "\x1b", '"': '"', "\\": "\\" };

/** Numbers, booleans and dates are returned as strings. */
function readToml(text) {
  let at = 0;
  const take = (pattern) => {
    pattern.lastIndex = at;
    const found = pattern.exec(text);
    if (found) at = pattern.lastIndex;
    return found;
  };
  const expect = (pattern) => take(pattern) ?? ensure(false, `it is not TOML at character ${at + 1}`);
  const skip = () => {
    while (take(/\s+|#[^\n]*/y));
  };
  const table = () => Object.create(null);
  const unescaped = (raw) =>
    raw.replace(/\\(?:\s+|x(.{2})|u(.{4})|U(.{8})|(.))/g, (_, x, u, long, letter) => {
      const digits = x ?? u ?? long;
      return digits ? String.fromCodePoint(Number.parseInt(digits, 16)) : (ESCAPES[letter] ?? "");
    });

  const string = () => {
    const basic = take(/"""(?:\r?\n)?((?:[^\\]|\\[^])*?)"""(?!")/y) ?? take(/"((?:[^"\\\n]|\\.)*)"/y);
    return basic ? unescaped(basic[1]) : (take(/'''(?:\r?\n)?([^]*?)'''(?!')/y) ?? take(/'([^'\n]*)'/y))?.[1];
  };
  // The table that a dotted key ends in, and its last name.
  const place = (from) => {
    for (let within = from; ; ) {
      skip();
      const name = string() ?? expect(/[\w-]+/y)[0];
      if (!take(/[ \t]*\./y)) return [within, name];
      const below = (within[name] ??= table());
      within = Array.isArray(below) ? below.at(-1) : below;
    }
  };
  const pair = (from) => {
    const [within, name] = place(from);
    expect(/[ \t]*=[ \t]*/y);
    ensure(!(name in within), `${name} appears twice`);
    within[name] = value();
  };
  const until = (end, item) => {
    for (skip(); !take(end); skip()) {
      item();
      skip();
      take(/,/y);
    }
  };
  const value = () => {
    if (take(/\[/y)) {
      const list = [];
      until(/\]/y, () => list.push(value()));
      return list;
    }
    if (!take(/\{/y)) return string() ?? expect(/[\w.:+-]+(?: \d[\w.:+-]+)?/y)[0];
    const inline = table();
    until(/\}/y, () => pair(inline));
    return inline;
  };

  const root = table();
  let current = root;
  until(/$/y, () => {
    const opened = take(/\[\[?/y);
    if (!opened) return pair(current);
    const [within, name] = place(root);
    expect(/[ \t]*\]\]?/y);
    if (opened[0] === "[[") (within[name] ??= []).push((current = table()));
    else current = within[name] ??= table();
  });
  return root;
}
