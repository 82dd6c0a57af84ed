// Paths are relative to the root of the repository, where `.ci/console` runs eslint.

import js from '@eslint/js';
import globals from 'globals';

const markup = ['innerHTML', 'outerHTML', 'insertAdjacentHTML'];

export default [
  { ignores: ['**/lit-html.js'] },
  js.configs.recommended,
  { languageOptions: { globals: globals.browser }, rules: { eqeqeq: 'error', 'prefer-const': 'error' } },
  {
    files: ['casty-http/**', 'examples/**'],
    rules: { 'no-restricted-properties': ['error', ...markup.map((property) => ({ property, message: 'Use a template.' }))] },
  },
  { files: ['tests/**'], languageOptions: { globals: globals.node } },
];
