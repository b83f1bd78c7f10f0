# CloudWatch alarms for the metrics that agent.json collects. Each description links to a runbook
# entry. To read the entry offline, run "holdfast runbook" with the alarm's resource name.
#
#   aws cloudformation deploy --stack-name holdfast-alarms --template-file alarms.yaml \
#     --parameter-overrides Topic=arn:aws:sns:…
AWSTemplateFormatVersion: "2010-09-09"
Description: Alarms for a Holdfast cluster

Parameters:
  Topic:
    Type: String
    Description: ARN of the SNS topic to notify
  Cluster:
    Type: String
    Default: holdfast
    Description: Job name in prometheus.yaml
  Processors:
    Type: Number
    Default: 2
    Description: Number of CPUs on the smallest node

# The agent reports counters as the increase since the previous scrape, 30 s earlier.
Resources:
  HoldfastNoMaster:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: >-
        The cluster has no master. Reads and writes are unavailable.
        Runbook: holdfast runbook no-master
      AlarmActions: [!Ref Topic]
      OKActions: [!Ref Topic]
      Namespace: Holdfast
      MetricName: holdfast_leader
      Dimensions: [{Name: job, Value: !Ref Cluster}]
      Statistic: Maximum
      Period: 60
      ComparisonOperator: LessThanThreshold
      Threshold: 1
      EvaluationPeriods: 2
      TreatMissingData: breaching

  HoldfastQuorumAtRisk:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: >-
        One more node failure will cause a loss of quorum.
        Runbook: holdfast runbook node-down
      AlarmActions: [!Ref Topic]
      OKActions: [!Ref Topic]
      Metrics:
        - {Id: result, Expression: a - FLOOR(b / 2)}
        - Id: a
          ReturnData: false
          MetricStat:
            Metric: {Namespace: Holdfast, MetricName: holdfast_voters_reachable, Dimensions: [{Name: job, Value: !Ref Cluster}]}
            Period: 60
            Stat: Maximum
        - Id: b
          ReturnData: false
          MetricStat:
            Metric: {Namespace: Holdfast, MetricName: holdfast_voters, Dimensions: [{Name: job, Value: !Ref Cluster}]}
            Period: 60
            Stat: Maximum
      ComparisonOperator: LessThanThreshold
      Threshold: 2
      EvaluationPeriods: 2
      TreatMissingData: notBreaching

  HoldfastDiskFull:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: >-
        Writes are being rejected because disk space is low.
        Runbook: holdfast runbook disk-full
      AlarmActions: [!Ref Topic]
      OKActions: [!Ref Topic]
      Namespace: Holdfast
      MetricName: holdfast_writes_rejected_disk
      Dimensions: [{Name: job, Value: !Ref Cluster}]
      Statistic: Maximum
      Period: 60
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      EvaluationPeriods: 1
      TreatMissingData: notBreaching

  HoldfastOutOfMemory:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: >-
        Commands that add data are being rejected with OOM errors.
        Runbook: holdfast runbook out-of-memory
      AlarmActions: [!Ref Topic]
      OKActions: [!Ref Topic]
      Namespace: Holdfast
      MetricName: holdfast_writes_rejected_memory
      Dimensions: [{Name: job, Value: !Ref Cluster}]
      Statistic: Maximum
      Period: 60
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      EvaluationPeriods: 1
      TreatMissingData: notBreaching

  HoldfastDiskLow:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: >-
        A node is low on disk space.
        Runbook: holdfast runbook disk-full
      AlarmActions: [!Ref Topic]
      OKActions: [!Ref Topic]
      Namespace: Holdfast
      MetricName: holdfast_disk_low
      Dimensions: [{Name: job, Value: !Ref Cluster}]
      Statistic: Maximum
      Period: 60
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      EvaluationPeriods: 1
      TreatMissingData: notBreaching

  HoldfastDigestMismatch:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: >-
        Data has diverged between nodes.
        Runbook: holdfast runbook digest-mismatch
      AlarmActions: [!Ref Topic]
      OKActions: [!Ref Topic]
      Namespace: Holdfast
      MetricName: holdfast_digest_mismatch
      Dimensions: [{Name: job, Value: !Ref Cluster}]
      Statistic: Maximum
      Period: 60
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      EvaluationPeriods: 1
      TreatMissingData: notBreaching

  HoldfastHighMemoryUsage:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: >-
        A node is using more than 80% of system memory.
        Runbook: holdfast runbook out-of-memory
      AlarmActions: [!Ref Topic]
      OKActions: [!Ref Topic]
      Metrics:
        - {Id: result, Expression: 100 * a / b}
        - Id: a
          ReturnData: false
          MetricStat:
            Metric: {Namespace: Holdfast, MetricName: redis_memory_used_rss_bytes, Dimensions: [{Name: job, Value: !Ref Cluster}]}
            Period: 60
            Stat: Maximum
        - Id: b
          ReturnData: false
          MetricStat:
            Metric: {Namespace: Holdfast, MetricName: redis_total_system_memory_bytes, Dimensions: [{Name: job, Value: !Ref Cluster}]}
            Period: 60
            Stat: Maximum
      ComparisonOperator: GreaterThanThreshold
      Threshold: 80
      EvaluationPeriods: 5
      TreatMissingData: notBreaching

  HoldfastHighCPU:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: >-
        A node's CPU usage is above 80%.
        Runbook: holdfast runbook high-latency
      AlarmActions: [!Ref Topic]
      OKActions: [!Ref Topic]
      Metrics:
        - {Id: result, Expression: !Sub "100 * (a + b) / 30 / ${Processors}"}
        - Id: a
          ReturnData: false
          MetricStat:
            Metric: {Namespace: Holdfast, MetricName: redis_cpu_user_seconds_total, Dimensions: [{Name: job, Value: !Ref Cluster}]}
            Period: 60
            Stat: Maximum
        - Id: b
          ReturnData: false
          MetricStat:
            Metric: {Namespace: Holdfast, MetricName: redis_cpu_sys_seconds_total, Dimensions: [{Name: job, Value: !Ref Cluster}]}
            Period: 60
            Stat: Maximum
      ComparisonOperator: GreaterThanThreshold
      Threshold: 80
      EvaluationPeriods: 5
      TreatMissingData: notBreaching

  HoldfastTooManyClients:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: >-
        A node is close to maxclients and will soon reject connections.
        Runbook: holdfast runbook clients-cannot-connect
      AlarmActions: [!Ref Topic]
      OKActions: [!Ref Topic]
      Metrics:
        - {Id: result, Expression: 100 * a / b}
        - Id: a
          ReturnData: false
          MetricStat:
            Metric: {Namespace: Holdfast, MetricName: redis_connected_clients, Dimensions: [{Name: job, Value: !Ref Cluster}]}
            Period: 60
            Stat: Maximum
        - Id: b
          ReturnData: false
          MetricStat:
            Metric: {Namespace: Holdfast, MetricName: redis_max_clients, Dimensions: [{Name: job, Value: !Ref Cluster}]}
            Period: 60
            Stat: Maximum
      ComparisonOperator: GreaterThanThreshold
      Threshold: 80
      EvaluationPeriods: 5
      TreatMissingData: notBreaching
