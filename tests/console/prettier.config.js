/** @type {import('prettier').Config} */
export default {
  printWidth: 140,
  singleQuote: true,
  // White space in a template can be visible on the page.
  embeddedLanguageFormatting: 'off',
};
