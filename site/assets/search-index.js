// Zensical's own search needs every word of a query, so it fails on most questions. This one ranks by relevance.
import MiniSearch from "./vendor/minisearch.js";
import { stemmer } from "./vendor/stemmer.js";
import { eng } from "./vendor/stopwords.js";

const stopWords = new Set([...eng, "does", "when", "why"]);
const abbreviations = new Map([
  ["max", "maximum"],
  ["min", "minimum"],
  ["config", "configuration"],
  ["k8s", "kubernetes"],
  ["postgres", "postgresql"],
]);
const excerptLength = 240;

// These pages mention every feature, but explain none to a user.
const backgroundPage = /^dev\//;

function tokenize(text) {
  return text.match(/[\p{L}\p{N}]+/gu) ?? [];
}

function processTerm(word) {
  const lowerCase = word.toLowerCase();
  return stopWords.has(lowerCase) ? null : stemmer(abbreviations.get(lowerCase) ?? lowerCase);
}

// excerpt starts at the sentence that has most of the terms.
function excerpt(text, terms) {
  const sentences = text.split(/(?<=[.?]) /);
  const counts = sentences.map((sentence) => {
    const words = tokenize(sentence).map(processTerm);
    return terms.filter((term) => words.includes(term)).length;
  });
  const best = counts.indexOf(Math.max(...counts));
  const rest = sentences.slice(best).join(" ");
  return rest.length > excerptLength ? rest.slice(0, excerptLength) + "…" : rest;
}

// createSearch indexes sections with a location, a page, a title and a text. It returns the function that answers a query.
export function createSearch(sections) {
  const index = new MiniSearch({
    idField: "location",
    fields: ["page", "title", "text"],
    storeFields: ["page", "title", "text"],
    tokenize,
    processTerm,
    searchOptions: {
      boost: { title: 2 },
      boostDocument: (location) => (backgroundPage.test(location) ? 0.4 : 1),
      prefix: (_, position, terms) => position === terms.length - 1,
      fuzzy: (term) => (term.length > 5 ? 1 : false),
    },
  });
  index.addAll(sections);
  return (query) => {
    const best = index.search(query).slice(0, 15);
    return best.map((hit) => ({ location: hit.id, page: hit.page, title: hit.title, excerpt: excerpt(hit.text, hit.terms) }));
  };
}
