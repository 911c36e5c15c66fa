<!-- The jars of JORAM's tests. They use javax.jms, and so need a Qpid JMS from before version 2. Maven only downloads them. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>tidemark</groupId>
  <artifactId>joram-jars</artifactId>
  <version>1</version>
  <dependencies>
    <dependency><groupId>org.fusesource.joram-jms-tests</groupId><artifactId>joram-jms-tests</artifactId><version>1.0</version></dependency>
    <dependency><groupId>org.apache.qpid</groupId><artifactId>qpid-jms-client</artifactId><version>1.17.0</version></dependency>
    <dependency><groupId>junit</groupId><artifactId>junit</artifactId><version>4.13.2</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>2.0.20</version></dependency>
  </dependencies>
</project>
