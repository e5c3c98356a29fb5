<?xml version="1.0" encoding="UTF-8"?>
<!-- Builds the client and its adapters together, so that neither has to be installed. It is not released. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <groupId>io.github.holdfast-lock</groupId>
  <artifactId>holdfast-all</artifactId>
  <version>0</version>
  <packaging>pom</packaging>

  <modules>
    <module>pom.xml</module>
    <module>adapters</module>
  </modules>

  <properties>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
  </properties>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-checkstyle-plugin</artifactId>
        <version>3.6.0</version>
        <configuration>
          <configLocation>checkstyle.xml</configLocation>
          <sourceDirectories>
            <directory>${project.basedir}</directory>
            <directory>${project.basedir}/../../cmd/holdfast/internal/redisgateway/libraries</directory>
            <directory>${project.basedir}/../../deploy/tests/testdata/generated</directory>
          </sourceDirectories>
          <excludes>**/target/**</excludes>
        </configuration>
        <dependencies>
          <dependency>
            <groupId>com.puppycrawl.tools</groupId>
            <artifactId>checkstyle</artifactId>
            <version>14.6.0</version>
          </dependency>
        </dependencies>
      </plugin>
    </plugins>
  </build>

  <profiles>
    <profile>
      <id>nightly</id>
      <modules>
        <module>recipes</module>
      </modules>
    </profile>
  </profiles>
</project>
