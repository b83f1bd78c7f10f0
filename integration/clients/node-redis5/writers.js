'use strict';

// Writer workload for node-redis 5.

require('../node/node-redis')(require('redis'));
