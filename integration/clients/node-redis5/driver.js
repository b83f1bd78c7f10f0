'use strict';

// Test driver for node-redis 5.

require('../node/node-redis-driver')(require('redis'));
