'use strict';

// Writer workload for node-redis 6.

require('../node/node-redis')(require('redis'));
