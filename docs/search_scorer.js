// Ranks the results of the site's search. Sphinx reads this file through `html_search_scorer`.
//
// By default, a page gets the highest score if any word of the query occurs in any of its headings.
// Words such as "node" and "key" occur in the headings of most pages, so most results would tie.
// Instead, prefer the page that has the most words of the query in one heading.
var Scorer = {
  score: ([page, _title, _anchor, _description, score, _filename, kind]) => {
    if (kind === "title") score += 20;
    if (kind === "text") score = Math.min(score, Scorer.term) + Scorer.scoreHeadings(page);
    if (/^(ARCHITECTURE|CHANGELOG|CONTRIBUTING|docs\/benchmarks|docs\/internals\/)/.test(page)) score -= 5;
    return score;
  },

  // `HEADINGS` comes from `add_headings()` in conf.py. Each page's title is its first heading.
  scoreHeadings: (page) => {
    const query = new URLSearchParams(location.search).get("q") ?? "";
    // Compare only the first letters, so that "joining" matches "join".
    const stems = (query.toLowerCase().match(/\w+/g) ?? []).map((word) => word.slice(0, 4));
    const shares = (HEADINGS[page] ?? []).map((heading) => {
      const words = heading.toLowerCase().match(/\w+/g) ?? [];
      const found = stems.filter((stem) => words.some((word) => word.startsWith(stem)));
      return found.length / Math.max(stems.length, 1);
    });
    return 15 * Math.max(0, ...shares) + 4 * (shares[0] ?? 0);
  },

  // The scores of Python names. Their parts are common words, such as "key" and "members", so a
  // partial match ranks below the pages.
  objNameMatch: 11,
  objPartialMatch: 0,
  objPrio: { 0: 3, 1: 2, 2: -5 },
  objPrioDefault: 0,

  // The scores that Sphinx gives to words in headings and in the text, before `score()` is called.
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,
};
