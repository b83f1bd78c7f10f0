'use strict';

// Test driver for node-redis 6.

require('../node/node-redis-driver')(require('redis'));
