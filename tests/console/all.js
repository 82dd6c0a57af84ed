// Runs all tests in one process, so that they share one browser.

import './files.test.js';
import './figures.test.js';
import './access.test.js';
import './overview.test.js';
import './charts.test.js';
import './entities.test.js';
import './flows.test.js';
import './runs.test.js';
import './story.test.js';
import './stuck.test.js';
import './layout.test.js';
import './shop.test.js';
import './demo.test.js';
import './chat.test.js';
