// Ranks the results of the site's search. Sphinx reads this file through `html_search_scorer`.
//
// With the default scores, a page that mentions a word in any heading ranks above a section whose
// heading matches the whole query, and the changelog ranks as high as the guides.
var Scorer = {
  score: ([page, _title, _anchor, _description, score, _filename, kind]) => {
    if (kind === "title") score += 15;
    if (/^(CHANGELOG|CONTRIBUTING|docs\/benchmarks|docs\/internals\/)/.test(page)) score -= 3;
    return score;
  },

  // The scores of Python names. Their parts are common words, such as "key" and "members", so a
  // partial match ranks below the pages.
  objNameMatch: 11,
  objPartialMatch: 0,
  objPrio: { 0: 3, 1: 2, 2: -5 },
  objPrioDefault: 0,

  // The scores of words in headings and in the text.
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,
};
